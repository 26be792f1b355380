import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { resolveUnits, unitsPositional } from '../units/unit-names.ts'
import { changeUnits, finishChange } from './change-units.ts'
import { waitOptions, timeoutMsOf } from './options.ts'
import { failIfLost, rowsOnLostMachines, unloadOutcome } from './outcomes.ts'

export const unload = defineCommand({
  command: 'unload <units..>',
  describe: 'Stop units and remove them from their machines',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options(waitOptions)
      .example('$0 unload web', '')
      .epilogue('The unit files stay in the cluster; "jangada destroy" deletes them.'),
  handler: async (args) => {
    const node = openNode(args, timeoutMsOf(args))
    const names = await resolveUnits(node, args.units)
    const lostRows = await rowsOnLostMachines(node, names)
    const changed = await changeUnits(
      node,
      'unload',
      names.map((name) => ({ name })),
    )
    await finishChange(args, node, changed, failIfLost(lostRows, unloadOutcome), 'jangada units')
  },
})
