/**
 * On a stolen worker, an attacker has become root. The attacker forges unit states for other machines. The cluster
 * may store them only under the stolen worker's own unit state keys.
 */
import { states } from '../../../src/core/records/keyspace.ts'
import { inventedMessage, type StolenWorker } from '../actors/stolen-worker.ts'
import { assertHolds, type Invariant } from './invariant.ts'

export function stolenWorker(worker: StolenWorker | undefined): Invariant {
  const name = 'stolen worker'
  if (worker === undefined) return { name }
  const ownReports = states.under(worker.machine.id).key
  return {
    name,
    revision: (batch) => {
      for (const event of batch.events) {
        if (event.kind === 'delete' || event.item.key.startsWith(ownReports)) continue
        const { key, value } = event.item
        assertHolds(
          !Buffer.from(value).includes(inventedMessage),
          name,
          () => `its report is in ${key}`,
        )
      }
    },
  }
}
