import type { UsageRow } from '../../../node/api/operation-response-schemas.ts'
import { defineCommand } from '../command.ts'
import { sizeText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'

const columns: readonly Column<UsageRow>[] = [
  { name: 'name', cell: ({ unit }) => containerNameOf(unit) },
  { name: 'machine', cell: ({ machineName }) => machineName },
  { name: 'cpus', cell: ({ used }) => used.cpus.toFixed(2) },
  {
    name: 'reserved-cpus',
    isExtra: true,
    cell: ({ reserved }) => (reserved.cpus === 0 ? '' : reserved.cpus.toFixed(2)),
  },
  { name: 'memory', cell: ({ used }) => sizeText(used.memoryBytes) },
  {
    name: 'reserved',
    cell: ({ reserved }) => (reserved.memoryBytes === 0 ? '' : sizeText(reserved.memoryBytes)),
  },
]

export const top = defineCommand({
  command: 'top [machine]',
  describe: 'Show the CPU and memory usage of units',
  builder: (yargs) =>
    yargs
      .positional('machine', {
        type: 'string',
        describe: 'Name or id of a machine; by default all machines',
      })
      .options(tableOptions)
      .example([
        ['$0 machine top', ''],
        ['$0 machine top n2 --full', 'Also shows reserved CPU'],
      ])
      .epilogue(
        'Shows the CPU usage of each unit during the last second, its memory, and the memory that it ' +
          'reserves. The exit code is 1 if a machine does not answer.',
      ),
  handler: async (args) => {
    const { environment, machine, json, setExitCode } = args
    const response = await openNode(args).getUsage({ machine })
    if (json) {
      printJson(environment, response)
      return
    }
    const rows = response.units.toSorted((a, b) => b.used.memoryBytes - a.used.memoryBytes)
    printTable(args, columns, rows)
    if (response.silentMachines.length > 0) {
      environment.stderr(`no response from ${response.silentMachines.join(', ')}\n`)
      setExitCode(1)
    }
  },
})
