import type { UnitChangeResponse } from '../../../node/api/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { resolveUnits, unitsPositional } from '../units/unit-names.ts'
import { changeUnits, errorBodies, printErrors } from './change-units.ts'
import { waitOptions, timeoutMsOf } from './options.ts'
import { destroyOutcome, failIfLost, rowsOnLostMachines } from './outcomes.ts'
import { waitForUnits } from './wait-for-units.ts'

export const destroy = defineCommand({
  command: 'destroy <units..>',
  describe: 'Stop units and delete their unit files',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options(waitOptions)
      .example([
        ['$0 destroy web', ''],
        ["$0 destroy 'hello@*'", 'The template and all instances'],
      ])
      .epilogue(
        'Waits until the machines have removed the containers. The ' +
          'instances of a destroyed template keep running.',
      ),
  handler: async (args) => {
    const { environment, block, json, setExitCode } = args
    const node = openNode(args, timeoutMsOf(args))
    const names = await resolveUnits(node, args.units, { templates: true })
    const lostRows = await rowsOnLostMachines(node, names)
    const changed = await changeUnits(
      node,
      'destroy',
      names.map((name) => ({ name })),
    )
    const isAwaited = ({ isTemplate }: UnitChangeResponse): boolean => block && !isTemplate
    for (const unit of changed.done) {
      if (!json && !isAwaited(unit)) environment.printLines(`Unit ${unit.name} destroyed\n`)
    }
    const awaited = changed.done.filter(isAwaited)
    const checkOutcome = failIfLost(lostRows, destroyOutcome)
    const hasSucceeded =
      awaited.length === 0 ||
      (await waitForUnits(args, node, {
        units: awaited,
        checkOutcome,
        nextCommand: 'jangada units',
      })) === 'succeeded'
    if (json) {
      const destroyedNames = changed.done.map(({ name }) => name)
      printJson(environment, { destroyed: destroyedNames, failed: errorBodies(changed) })
    } else printErrors(environment, changed)
    if (!hasSucceeded || changed.failed.length > 0) setExitCode(1)
  },
})
