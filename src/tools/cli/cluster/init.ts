import { defineCommand } from '../command.ts'
import { checkOption, requireFitMachine } from '../doctor/findings.ts'
import { choice } from '../options.ts'
import { printJson } from '../output.ts'
import {
  machineConfig,
  machineOptions,
  newClusterHints,
  newClusterLines,
} from './machine-options.ts'
import { joinLine, startNode, startOption } from './start-node.ts'

const admissionPolicies = ['sticky', 'approve', 'auto'] as const
const voterCounts = ['1', '3', '5', '7'] as const
/** The user has not asked for this token, and it admits voters, so it expires soon. */
const voterToken = { role: 'machine', roleCeiling: 'voter', ttlMs: 3_600_000 } as const

export const init = defineCommand({
  command: 'init',
  describe: 'Create a new cluster on this machine',
  builder: (yargs) =>
    yargs
      .options({
        ...machineOptions,
        ...checkOption,
        ...startOption,
        voters: {
          default: '3' as const,
          ...choice('Number of voters to keep: 1, 3 (default), 5 or 7', voterCounts),
        },
        admission: {
          default: 'sticky' as const,
          ...choice(
            'When an operator must admit a blank machine: sticky (first boot ' +
              'only; default), approve (every boot) or auto (never)',
            admissionPolicies,
          ),
        },
      })
      .example('$0 init --name n1', '')
      .epilogue(
        'Checks this machine, and starts jangada.service. Prints the admin token, which is not shown again, and the line that joins ' +
          'the other voters.',
      ),
  handler: async (args) => {
    const { environment, admission, json } = args
    const config = machineConfig(args)
    const voters = Number(args.voters) as 1 | 3 | 5 | 7
    const findings = await requireFitMachine(args, config)
    const cluster = await environment.init({ ...config, voters, admission })
    const { clusterId, machineId, adminToken, address } = cluster
    const print = (lines: readonly string[]): void => {
      if (!json) environment.printLines(lines)
    }
    print([`cluster ${clusterId}`, ...newClusterLines(machineId, adminToken)])
    let joinToken: string | undefined
    try {
      const node = await startNode(args, config.stateDirectory)
      if (node === undefined) return print(newClusterHints)
      if (voters === 1) return print(['the node runs', 'next: jangada compose up'])
      joinToken = (await node.createToken({ ...voterToken, uses: voters - 1 })).token
      print([
        'the node runs',
        `next, on ${voters - 1} more machines, within an hour (later: jangada token add --voter):`,
        `  ${joinLine(environment, address, joinToken)}`,
      ])
    } finally {
      // Even if the node does not start, the cluster exists, and this is the only copy of its admin token.
      if (json) printJson(environment, { ...cluster, joinToken, findings })
    }
  },
})
