import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { errorBodies, printErrors, submitUnits } from './change-units.ts'
import { readUnitArguments, replaceOption, unitFilePaths } from '../units/unit-arguments.ts'

export const submit = defineCommand({
  command: 'submit <files..>',
  describe: 'Store unit files without starting the units',
  builder: (yargs) =>
    yargs
      .positional('files', unitFilePaths)
      .options(replaceOption)
      .example([
        ['$0 submit web.service', ''],
        ['$0 submit hello@.service', 'A template'],
      ])
      .epilogue(
        'Files with unknown keys or flags are refused, with the line of each error. --replace replaces only ' +
          'inactive units; use "jangada start --replace" for units that run.',
      ),
  handler: async (args) => {
    const { environment, files, replace, json, setExitCode } = args
    const units = await readUnitArguments(environment, files)
    const changed = await submitUnits(openNode(args), units, { replace })
    if (json) printJson(environment, { units: changed.done, failed: errorBodies(changed) })
    else {
      for (const { name, created, replaced } of changed.done) {
        const result = created ? 'submitted' : replaced ? 'replaced' : 'is unchanged'
        environment.printLines(`Unit ${name} ${result}\n`)
      }
      printErrors(environment, changed)
    }
    if (changed.failed.length > 0) setExitCode(1)
  },
})
