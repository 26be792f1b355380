/** Shared by `members promote`, `members demote` and `members pin`. */
import { assertNever } from '../../../base/assert.ts'
import type { PreferenceResponse } from '../../../node/api/response-schemas.ts'
import type { GlobalArguments } from '../command.ts'
import { openNode } from '../node-client.ts'
import { printJson } from '../output.ts'

interface RoleRequest {
  /** With `as-is`, the machine keeps its current role. With `auto`, the cluster chooses. */
  readonly preference: PreferenceResponse['preference'] | 'as-is'
  readonly force?: boolean | undefined
}

export async function requestRole(
  args: GlobalArguments,
  machine: string,
  { preference, force = false }: RoleRequest,
): Promise<void> {
  const response = await openNode(args).setRolePreference(machine, { preference, force })
  if (args.json) printJson(args.environment, response)
  else args.environment.printLines(`${response.name} ${roleText(response)}\n`)
}

function roleText({ preference, role }: PreferenceResponse): string {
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
