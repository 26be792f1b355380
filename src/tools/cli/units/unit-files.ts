import type { UnitFileRow } from '../../../node/api/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { machineText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import { allOption, withoutJobInstances } from './job-instances.ts'

const columns: readonly Column<UnitFileRow>[] = [
  { name: 'unit', isVerbatim: true, cell: ({ name }) => name },
  { name: 'hash', cell: ({ hash }, full) => (full ? hash : hash.slice(0, 7)) },
  { name: 'dstate', cell: ({ desired }) => desired },
  { name: 'state', cell: ({ state, isGlobal }) => (isGlobal ? '-' : state) },
  { name: 'target', cell: targetText, machineId: targetId },
  // fleetctl's older name for the column `target`.
  { name: 'tmachine', isExtra: true, cell: targetText, machineId: targetId },
  { name: 'global', isExtra: true, cell: ({ isGlobal }) => String(isGlobal) },
  { name: 'desc', isExtra: true, cell: ({ description }) => description },
]

function targetId({ targets, isGlobal }: UnitFileRow): string | undefined {
  return isGlobal ? undefined : targets[0]?.machine
}

function targetText({ targets, isGlobal }: UnitFileRow, full: boolean): string {
  const [first] = targets
  if (isGlobal) return `${targets.length} machines`
  return machineText(first?.machine ?? null, first?.address, { full })
}

export const unitFiles = defineCommand({
  command: 'files',
  describe: 'List all unit files, including inactive units',
  builder: (yargs) =>
    yargs
      .options({ ...tableOptions, ...allOption })
      .example('$0 unit files --no-legend --fields=unit', '')
      .epilogue(
        'DSTATE is the desired state of a unit, STATE is its current state, and TARGET is its machine.',
      ),
  handler: async (args) => {
    const response = await openNode(args).listUnitFiles()
    if (args.json) return printJson(args.environment, response)
    const rows = withoutJobInstances(args, response.unitFiles)
    printTable(args, columns, rows, 'no unit files\nnext: jangada submit FILE')
  },
})
