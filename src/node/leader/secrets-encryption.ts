/** After a rotation of the CA, the leader re-encrypts all secrets for the new CA key. */
import { describeError } from '../../base/errors.ts'
import { caCertificate } from '../../core/records/keyspace.ts'
import { sleep } from '../../ports/clock.ts'
import type { ControllerContext, LeaderTerm } from './context.ts'

const checkEveryMs = 1000

/** Runs until the term ends. The next leader resumes any unfinished work. Never rejects. */
export async function reencryptAfterCaRotations(
  { store, clock, log }: ControllerContext,
  { signal }: LeaderTerm,
  encryptSecretsAgain: () => Promise<void>,
): Promise<void> {
  while (!signal.aborted) {
    const item = store.member.store.get(caCertificate.key('authority'))
    if (item !== undefined && caCertificate.read(item)?.value.secretsOutdated === true) {
      try {
        await encryptSecretsAgain()
      } catch (error) {
        log.info('cannot encrypt the secrets for the new CA yet', { cause: describeError(error) })
      }
    }
    await sleep(clock, checkEveryMs, signal)
  }
}
