/** After a rotation of the CA, the leader re-encrypts all secrets for the new CA key. */
import { caCertificate } from '../../core/records/keyspace.ts'
import type { Controller, ControllerContext, LeaderTerm } from './context.ts'
import { Runner } from './runner.ts'

const checkEveryMs = 1000

/** The next leader resumes any unfinished work. */
export function reencryptionController(
  context: ControllerContext,
  leaderTerm: LeaderTerm,
  encryptSecretsAgain: () => Promise<void>,
): Controller {
  const message = 'cannot encrypt the secrets for the new CA yet'
  const runner = new Runner(context, leaderTerm, {
    everyMs: checkEveryMs,
    retry: { message, level: 'info', afterMs: checkEveryMs },
    pass: async () => {
      const item = context.store.member.store.get(caCertificate.key('authority'))
      if (item && caCertificate.read(item)?.value.secretsOutdated) await encryptSecretsAgain()
    },
  })
  return { start: runner.wake }
}
