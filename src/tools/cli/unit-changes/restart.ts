import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { resolveUnits, unitsPositional } from '../units/unit-names.ts'
import { finishChange } from './change-units.ts'
import { placementWaitOptions, timeoutMsOf } from './options.ts'
import { launchOutcome } from './outcomes.ts'

export const restart = defineCommand({
  command: 'restart <units..>',
  describe: 'Restart units. The instances of a template take turns',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options(placementWaitOptions)
      .example([
        ['$0 restart web', ''],
        ["$0 restart 'hello@*'", 'All instances'],
      ])
      .epilogue(
        'Each unit gets a new container on its machine. The instances of a template take turns, as in an update, even ' +
          'if this command is interrupted. If an instance fails to come back, the remaining ones are not restarted.',
      ),
  handler: async (args) => {
    const node = openNode(args, timeoutMsOf(args))
    const units = await resolveUnits(node, args.units, { service: 'instances' })
    const { units: done } = await node.restartUnits({ units })
    await finishChange(args, node, { done, failed: [] }, launchOutcome(done))
  },
})
