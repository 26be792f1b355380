import type { MemberDetails, PreferenceResponse } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup, type GlobalArguments } from '../command.ts'
import { idText } from '../format.ts'
import { machinePositional } from '../machines/machine-positional.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printResult, printList } from '../output.ts'
import { assertNever } from '../../../base/assert.ts'

const pinnedRoles = { auto: '', voter: 'voter', worker: 'worker' } as const

const columns: readonly Column<MemberDetails>[] = [
  { name: 'member', cell: ({ id }) => String(id) },
  {
    name: 'machine',
    cell: ({ machineId }, full) => idText(machineId, full),
    machineId: ({ machineId }) => machineId,
  },
  { name: 'name', cell: ({ name }) => name },
  { name: 'role', cell: ({ role }) => role },
  { name: 'leader', cell: ({ isLeader }) => (isLeader ? 'leader' : '') },
  { name: 'status', cell: ({ status }) => status },
  { name: 'pinned', cell: ({ preference }) => pinnedRoles[preference] },
  { name: 'address', isExtra: true, cell: ({ address }) => address },
]

const promote = defineCommand({
  command: 'promote <machine>',
  describe: 'Make a machine a voter',
  builder: (yargs) =>
    yargs
      .positional('machine', machinePositional)
      .example('$0 cluster member promote n4', '')
      .epilogue(
        'If the cluster already has enough voters, the machine replaces one of them. It stays a voter until ' +
          '"jangada cluster member demote" or "jangada cluster member pin --off".',
      ),
  handler: (args) => requestRole(args, args.machine, { preference: 'voter' }),
})

const demote = defineCommand({
  command: 'demote <machine>',
  describe: 'Make a member a worker',
  builder: (yargs) =>
    yargs
      .positional('machine', machinePositional)
      .options({
        force: {
          type: 'boolean',
          describe: 'Demote it even if the cluster then survives fewer failures',
        },
      })
      .example('$0 cluster member demote n3', '')
      .epilogue(
        'Before a voter is demoted, another machine becomes a voter. Before the leader is demoted, it ' +
          'transfers the leadership. The machine stays a worker until "jangada cluster member promote" or ' +
          '"jangada cluster member pin --off". A lost machine can be demoted too.',
      ),
  handler: (args) => requestRole(args, args.machine, { preference: 'worker', force: args.force }),
})

const pin = defineCommand({
  command: 'pin <machine>',
  describe: 'Keep a machine in its current role',
  builder: (yargs) =>
    yargs
      .positional('machine', machinePositional)
      .options({
        off: { type: 'boolean', describe: 'Let the cluster choose the role again' },
      })
      .example([
        ['$0 cluster member pin n1', ''],
        ['$0 cluster member pin n1 --off', ''],
      ])
      .epilogue(
        'A voter stays a voter, and any other machine stays a worker. --off also reverts "promote" and "demote".',
      ),
  handler: (args) => requestRole(args, args.machine, { preference: args.off ? 'auto' : 'as-is' }),
})

const ls = defineCommand({
  command: 'ls',
  describe: 'List the members of the Raft group',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .epilogue(
        'Voters elect the leader and confirm writes. Learners have a copy of the log and are ready to become ' +
          'voters. The cluster chooses the voters by itself; "jangada cluster quorum" sets their number.',
      ),
  handler: async (args) => {
    const response = await openNode(args).listMembers()
    printList(args, response, columns, response.members)
  },
})

interface RoleRequest {
  /** With `as-is`, the machine keeps its current role. With `auto`, the cluster chooses. */
  readonly preference: PreferenceResponse['preference'] | 'as-is'
  readonly force?: boolean | undefined
}

async function requestRole(
  args: GlobalArguments,
  machine: string,
  { preference, force = false }: RoleRequest,
): Promise<void> {
  const response = await openNode(args).setRolePreference(machine, { preference, force })
  printResult(args, response, `${response.name} ${roleText(response)}\n`)
}

function roleText({ preference, role }: PreferenceResponse): string {
  switch (preference) {
    case 'auto':
      return 'has no fixed role; the cluster chooses'
    case 'voter':
      return role === 'voter'
        ? 'stays a voter'
        : 'will become a voter; see "jangada cluster members"'
    case 'worker':
      return role === 'worker'
        ? 'stays a worker'
        : 'will become a worker; see "jangada cluster members"'
    default:
      return assertNever(preference)
  }
}

export const member = defineGroup(
  'member',
  'List the members of the Raft group, and change their roles',
  [ls, promote, demote, pin],
)
