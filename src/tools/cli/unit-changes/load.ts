import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { resolvePatterns } from '../units/unit-names.ts'
import { finishChange, submitUnits } from './change-units.ts'
import { placementWaitOptions, timeoutMsOf } from './options.ts'
import { loadOutcome } from './outcomes.ts'
import { readUnitArguments, replaceOption, unitsOrFiles } from '../units/unit-arguments.ts'

export const load = defineCommand({
  command: 'load <units..>',
  describe: 'Assign units to machines without starting them',
  builder: (yargs) =>
    yargs
      .positional('units', unitsOrFiles)
      .options({ ...replaceOption, ...placementWaitOptions })
      .example('$0 load web.service', ''),
  handler: async (args) => {
    const { environment, replace } = args
    const node = openNode(args, timeoutMsOf(args))
    const words = await resolvePatterns(node, environment, args.units)
    const units = await readUnitArguments(environment, words)
    const changed = await submitUnits(node, units, { desired: 'loaded', replace })
    await finishChange(args, node, changed, loadOutcome)
  },
})
