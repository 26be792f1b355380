import { JangadaError } from '../../../base/errors.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { resolveUnits, unitsPositional } from '../units/unit-names.ts'
import { changeEach, finishChange, requestState } from './change-units.ts'
import { waitOptions } from './options.ts'
import { alreadyLoadedOutcome, type CheckOutcome, stopOutcome } from './outcomes.ts'

export const stop = defineCommand({
  command: 'stop <units..>',
  describe: 'Stop units, but keep them assigned to their machines',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options(waitOptions)
      .example([
        ['$0 stop web', ''],
        ["$0 stop 'hello@*'", 'All instances'],
      ])
      .epilogue('"jangada start" starts the units on the same machines again.'),
  handler: async (args) => {
    const node = openNode(args)
    const names = await resolveUnits(node, args.units)
    const alreadyLoaded = new Set<string>()
    const changed = await changeEach(
      names.map((name) => ({ name })),
      async ({ name }) => {
        const { desired } = await node.getUnit(name)
        if (desired === 'loaded') alreadyLoaded.add(name)
        if (desired !== 'inactive') return requestState(node, name, 'loaded')
        throw new JangadaError('JGD_CONFLICT', `${name} is already inactive`, {
          hint: 'jangada units lists the units that can be stopped',
        })
      },
    )
    const outcome: CheckOutcome = (rows, unchangedMs, name) =>
      (alreadyLoaded.has(name) ? alreadyLoadedOutcome : stopOutcome)(rows, unchangedMs, name)
    await finishChange(args, node, changed, outcome, 'jangada units')
  },
})
