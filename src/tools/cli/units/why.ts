import type { WhyResponse } from '../../../node/api/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { machineText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import { remedyLines } from './remedies.ts'
import { resolveUnits, unitsPositional } from './unit-names.ts'

type Row = WhyResponse['machines'][number]

const columns: readonly Column<Row>[] = [
  {
    name: 'machine',
    cell: ({ id, address }, full) => machineText(id, address, { full }),
    machineId: ({ id }) => id,
  },
  { name: 'name', cell: ({ name }) => name },
  { name: 'verdict', cell: ({ verdict }) => verdict },
  { name: 'reason', cell: ({ reason }) => reason },
]

export const why = defineCommand({
  command: 'why <units..>',
  describe: 'Explain where units may run, and why',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options(tableOptions)
      .example('$0 why web', '')
      .epilogue(
        'Lists every machine with the reason why the unit may or may not run there. ' +
          "Machines are listed in the scheduler's order of preference.",
      ),
  handler: async (args) => {
    const { environment } = args
    const node = openNode(args)
    const names = await resolveUnits(node, args.units, { service: 'instances' })
    const responses: WhyResponse[] = []
    for (const name of names) responses.push(await node.explainUnit(name))
    if (args.json) {
      printJson(environment, responses.length === 1 ? responses[0] : { units: responses })
      return
    }
    for (const [at, { desired, machines }] of responses.entries()) {
      const name = names[at] ?? ''
      if (responses.length > 1) environment.printLines([...(at === 0 ? [] : ['']), name])
      if (desired === 'inactive') {
        environment.stderr([
          `${name} is inactive, so it has no machine`,
          `next: jangada start ${name}`,
        ])
      }
      printTable(args, columns, machines, 'the cluster has no machine yet')
      const isRefused = machines.every(({ verdict }) => verdict === 'refused')
      if (isRefused && desired !== 'inactive') environment.stderr(remedyLines(machines))
    }
  },
})
