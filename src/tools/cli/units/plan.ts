import type { PlanRow } from '../../../node/api/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { machineText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printList } from '../output.ts'
import { readUnitArguments, replaceOption, unitsOrFiles } from './unit-arguments.ts'
import { resolvePatterns } from './unit-names.ts'

const columns: readonly Column<PlanRow>[] = [
  { name: 'unit', cell: ({ unit }) => unit },
  { name: 'change', cell: ({ change }) => change },
  {
    name: 'machine',
    cell: ({ machine, machineAddress }, full) => machineText(machine, machineAddress, { full }),
    machineId: ({ machine }) => machine,
  },
  { name: 'host', cell: ({ machineName }) => machineName ?? '' },
  { name: 'from', cell: ({ from }) => from ?? '' },
  { name: 'reason', cell: ({ reason }) => reason },
]

export const plan = defineCommand({
  command: 'plan <units..>',
  describe: 'Show what starting units would change',
  builder: (yargs) =>
    yargs
      .positional('units', unitsOrFiles)
      .options({ ...tableOptions, ...replaceOption })
      .example([
        ['$0 unit plan web.service', ''],
        ['$0 unit plan web.service --replace', 'With the new file'],
      ])
      .epilogue(
        'Shows the machine that each unit would get, the units that would move or stop, and the units that ' +
          'could not run, with the reason. Nothing is changed. The exit code is 1 if a unit could not run.',
      ),
  handler: async (args) => {
    const { environment, replace, setExitCode } = args
    const node = openNode(args)
    const words = await resolvePatterns(node, environment, args.units)
    const units = await readUnitArguments(environment, words)
    const response = await node.planUnits({
      units: units.map(({ name, file }) => ({ name, ...(file === undefined ? {} : { file }) })),
      ...(replace && { replace }),
    })
    printList(args, response, columns, response.rows, 'no changes')
    // The response also lists units that are not on the command line and would have to wait. These do not
    // affect the exit code. `refused` needs no name check, because only units on the command line can be refused.
    const names = new Set(units.map(({ name }) => name))
    const isBlocked = response.rows.some(
      ({ unit, change }) => change === 'refused' || (change === 'wait' && names.has(unit)),
    )
    if (isBlocked) setExitCode(1)
  },
})
