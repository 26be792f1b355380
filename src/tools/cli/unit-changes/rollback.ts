import { defineCommand } from '../command.ts'
import { countText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import { unitOrTemplate } from '../units/history.ts'
import { resolveUnit } from '../units/unit-names.ts'
import { finishChange } from './change-units.ts'
import { placementWaitOptions, timeoutMsOf } from './options.ts'
import { launchOutcome } from './outcomes.ts'
import type { RollbackResponse } from '../generated/api.ts'

export const rollback = defineCommand({
  command: 'rollback <unit>',
  describe: 'Restore an earlier file of a unit, or of a template and its instances',
  builder: (yargs) =>
    yargs
      .positional('unit', unitOrTemplate)
      .options({
        to: wholeNumber(
          'Number of the revision; by default the previous one, unless that has failed',
        ),
        ...placementWaitOptions,
      })
      .example([
        ['$0 service rollback web', ''],
        ['$0 service rollback hello@ --to 2', 'A template and its instances'],
      ])
      .epilogue(
        'A rollback is an update with the settings of the earlier file. It is a new revision, so a second rollback ' +
          'undoes the first, unless that would restore a failed one. Stopped units stay stopped, and the data in volumes does not change. Without --to, ' +
          'only the instances that have the current file change. "jangada service history" lists the revisions.',
      ),
  handler: async (args) => {
    const { environment, json, to } = args
    const node = openNode(args, timeoutMsOf(args))
    const { name, revisions } = await node.listUnitRevisions(await resolveUnit(node, args.unit))
    const basedOn = revisions.at(-1)?.number ?? 1
    const response = await node.rollBackUnit(name, {
      basedOn,
      ...(to !== undefined && { to }),
    })
    const { restored, units } = response
    if (!json) {
      environment.printLines(
        units.length === 0
          ? `Unit ${name} already has the file of revision ${restored}\n`
          : `Unit ${name} goes back from revision ${basedOn} to the file of revision ${restored}\n`,
      )
    }
    await finishSwitch(args, node, name, response)
  },
})

/** Waits for the units that get another revision of the service `name`. */
export async function finishSwitch(
  args: Parameters<typeof finishChange>[0],
  node: NodeClient,
  name: string,
  { units, otherInstances }: Pick<RollbackResponse, 'units' | 'otherInstances'>,
): Promise<void> {
  if (otherInstances > 0) {
    args.environment.stderr(
      `not changed: ${countText(otherInstances, 'instance')} with another file. To give an instance the file of ${name}: jangada start --replace INSTANCE\n`,
    )
  }
  const done = units.filter(({ desired }) => desired === 'launched')
  await finishChange(args, node, { done, failed: [] }, launchOutcome(done))
}
