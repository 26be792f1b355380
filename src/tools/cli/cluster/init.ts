import { defineCommand } from '../command.ts'
import { choice } from '../options.ts'
import { printJson } from '../output.ts'
import { machineConfig, machineOptions, newClusterLines } from './machine-options.ts'

const admissionPolicies = ['sticky', 'approve', 'auto'] as const
const voterCounts = ['1', '3', '5', '7'] as const

export const init = defineCommand({
  command: 'init',
  describe: 'Create a new cluster on this machine',
  builder: (yargs) =>
    yargs
      .options({
        ...machineOptions,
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
        'Prints the admin token, which is not shown again. Then start the node with "systemctl enable --now ' +
          'jangada".',
      ),
  handler: async (args) => {
    const { environment, voters, admission, json } = args
    const cluster = await environment.init({
      ...machineConfig(args),
      voters: Number(voters) as 1 | 3 | 5 | 7,
      admission,
    })
    if (json) {
      printJson(environment, cluster)
      return
    }
    const { clusterId, machineId, adminToken } = cluster
    const lines = [`cluster ${clusterId}`, ...newClusterLines(machineId, adminToken)]
    environment.printLines(lines)
  },
})
