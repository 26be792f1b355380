/**
 * Reads and writes are linearizable. The store's revisions give the order of all operations, so each response is
 * compared with the committed records. In detail:
 * - A response is at least as new as every response that any client had received before the request was sent.
 * - An acknowledged write took effect at its reported revision.
 * - No write takes effect twice, and a write that was reported as failed never takes effect.
 */
import type { Clients, Operation } from '../actors/clients.ts'
import { clientPrefix, valueOf } from '../actors/clients.ts'
import type { CommittedRecords } from '../committed-records.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

const name = 'linearizable'

export function linearizable({ records }: SimulatedCluster, clients: Clients): Invariant {
  /** The revision of each written value. Each request writes a unique value. */
  const writtenAt = new Map<string, number>()
  const failedWrites = new Map<string, Operation>()
  let finished: Operation[] = []
  clients.onDone((operation) => finished.push(operation))
  return {
    name,
    revision: (batch) => {
      for (const event of batch.events) {
        if (event.kind !== 'put' || !event.item.key.startsWith(clientPrefix)) continue
        const value = valueOf(event.item.value)
        const previousRevision = writtenAt.get(value)
        const message = `${value} was written at revision ${previousRevision} and again at ${batch.revision}`
        assertHolds(previousRevision === undefined, name, message)
        writtenAt.set(value, batch.revision)
        const operation = failedWrites.get(value)
        const text = `${describe(operation)}, and was written at revision ${batch.revision}`
        assertHolds(operation === undefined, name, text)
      }
    },
    always: () => {
      if (finished.length === 0) return
      const operations = finished
      finished = []
      for (const operation of operations) {
        check(records, writtenAt, operation)
        const { request, outcome } = operation
        const isFailedWrite = outcome.kind === 'failed' && request.kind !== 'get'
        if (isFailedWrite) failedWrites.set(request.value, operation)
      }
    },
  }
}

/** Compares one response with the committed history. */
function check(
  committed: CommittedRecords,
  writtenAt: ReadonlyMap<string, number>,
  operation: Operation,
): void {
  const { request, outcome, knownRevision } = operation
  const { key } = request
  const summary = describe(operation)
  switch (outcome.kind) {
    case 'read': {
      assertHolds(
        outcome.revision >= knownRevision,
        name,
        `${summary}, although ${knownRevision} was known`,
      )
      const expected = committed.getAt(key, outcome.revision)?.modRevision ?? 0
      const text = `${summary}; at that revision it was last written at ${expected}`
      assertHolds(outcome.modRevision === expected, name, text)
      return
    }
    case 'written': {
      assertHolds(
        outcome.revision > knownRevision,
        name,
        `${summary}, although ${knownRevision} was known`,
      )
      const value = request.kind === 'get' ? '' : request.value
      const at = writtenAt.get(value)
      assertHolds(at === outcome.revision, name, `${summary}; it was written at revision ${at}`)
      if (request.kind !== 'swap') return
      const previousRevision = committed.getAt(key, outcome.revision - 1)?.modRevision ?? 0
      assertHolds(
        previousRevision === request.expected,
        name,
        `${summary}; the revision before it was ${previousRevision}`,
      )
      return
    }
    case 'swapRefused': {
      assertHolds(
        outcome.revision >= knownRevision,
        name,
        `${summary}, although ${knownRevision} was known`,
      )
      const previousRevision = committed.getAt(key, outcome.revision)?.modRevision ?? 0
      const isCorrect = request.kind === 'swap' && previousRevision !== request.expected
      assertHolds(isCorrect, name, `${summary}; the key was last changed at ${previousRevision}`)
      return
    }
    case 'failed': {
      if (request.kind === 'get') return
      const at = writtenAt.get(request.value)
      assertHolds(at === undefined, name, `${summary}, and was written at revision ${at}`)
      return
    }
    case 'unknown':
  }
}

function describe(operation: Operation | undefined): string {
  if (operation === undefined) return 'no client'
  const { client, node, request, outcome } = operation
  const { kind, ...details } = outcome
  return `client ${client} at ${node}: ${JSON.stringify(request)} → ${kind} ${JSON.stringify(details)}`
}
