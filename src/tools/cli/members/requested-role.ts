/** Shared by `members promote`, `members demote` and `members pin`. */
import { assertNever } from '../../../base/assert.ts'
import type { PreferenceAnswer } from '../../../node/api/answers.ts'
import type { GlobalArguments } from '../command.ts'
import { openNode } from '../node-client.ts'
import { printJson } from '../output.ts'

interface RoleRequest {
  /** With `as-is`, the machine keeps its current role. With `auto`, the cluster chooses. */
  readonly preference: PreferenceAnswer['preference'] | 'as-is'
  readonly force?: boolean | undefined
}

export async function requestRole(
  args: GlobalArguments,
  machine: string,
  { preference, force = false }: RoleRequest,
): Promise<void> {
  const answer = await openNode(args).setRolePreference(machine, { preference, force })
  if (args.json) printJson(args.environment, answer)
  else args.environment.printLines(`${answer.name} ${roleText(answer)}\n`)
}

function roleText({ preference, role }: PreferenceAnswer): string {
  switch (preference) {
    case 'auto':
      return 'has no fixed role; the cluster chooses'
    case 'voter':
      return role === 'voter' ? 'stays a voter' : 'will become a voter; see "jangada members"'
    case 'worker':
      return role === 'worker' ? 'stays a worker' : 'will become a worker; see "jangada members"'
    default:
      return assertNever(preference)
  }
}
