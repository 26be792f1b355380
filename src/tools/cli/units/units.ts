import { subStateText } from '../../../base/units/run-text.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { machineText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import { allOption, withoutJobInstances } from './job-instances.ts'
import { stateColour } from './unit-row.ts'

const columns: readonly Column<UnitRow>[] = [
  { name: 'unit', isVerbatim: true, cell: ({ name }) => name },
  {
    name: 'machine',
    cell: ({ machine, machineAddress }, full) => machineText(machine, machineAddress, { full }),
    machineId: ({ machine }) => machine,
  },
  { name: 'load', isExtra: true, cell: ({ load }) => load ?? '' },
  { name: 'active', cell: ({ active }) => active, colour: stateColour },
  { name: 'sub', cell: subStateText, colour: stateColour },
  { name: 'host', cell: ({ machineName }) => machineName ?? '' },
  { name: 'restarts', isExtra: true, cell: ({ restarts }) => String(restarts) },
  { name: 'hash', isExtra: true, cell: ({ hash }, full) => (full ? hash : hash.slice(0, 7)) },
  { name: 'image', isExtra: true, cell: ({ image }) => image ?? '' },
  { name: 'digest', isExtra: true, cell: ({ imageDigest }, full) => digestText(imageDigest, full) },
  { name: 'message', isExtra: true, cell: ({ message }) => message },
]

const digestText = (digest: string | undefined, full: boolean): string =>
  full ? (digest ?? '') : (digest ?? '').replace('sha256:', '').slice(0, 12)

/** The columns of `--versions`: the unit file and the image that each unit runs. Both can differ between machines. */
const versionFields = 'unit,machine,active,hash,image,digest'

const emptyMessage =
  'no unit is loaded or launched\nnext: jangada start FILE; jangada unit files lists all units'

export const units = defineCommand({
  command: 'ls',
  describe: 'List units, their machines and their states',
  builder: (yargs) =>
    yargs
      .options({
        ...tableOptions,
        ...allOption,
        versions: {
          type: 'boolean',
          describe: 'Show the unit file version and the image that each unit runs',
        },
      })
      .example([
        ['$0 units --full', 'All columns'],
        ['$0 units --fields=unit,host', 'Some columns'],
      ])
      .epilogue(
        'Lists the units that are loaded or launched, with their systemd-style ' +
          'states. "jangada unit files" also lists the inactive units.',
      ),
  handler: async (args) => {
    const response = await openNode(args).listUnits()
    const listed = response.units.filter(
      ({ desired, machine }) => desired !== 'inactive' || machine !== null,
    )
    if (args.json) {
      printJson(args.environment, { ...response, units: listed })
      return
    }
    const fields = args.fields ?? (args.versions ? versionFields : undefined)
    const rows = withoutJobInstances(args, listed)
    printTable({ ...args, fields }, columns, rows, listed.length === 0 ? emptyMessage : undefined)
  },
})
