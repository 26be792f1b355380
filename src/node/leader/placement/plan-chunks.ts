/** Splits the scheduler's plans into transactions. */
import type { UnitName } from '../../../base/ids.ts'
import type { Needs } from '../../../base/units/resources.ts'
import type { Decision } from '../../../core/placement/decisions.ts'
import { maxOperationsPerTransaction, type Operation } from '../../../core/store/types.ts'
import type { GuardedWrites } from './resource-records.ts'

/**
 * How much of a transaction's `maxOperationsPerTransaction` each decision uses: its number of operations or
 * half its number of compares, whichever is larger. A transaction may have twice as many compares as
 * operations. A `place` decision has two operations and three compares. Each volume of its unit adds one operation
 * and one compare. Events get the operations that are left.
 */
const operationCosts = { place: 2, unplace: 4, stopFirst: 4, displace: 4, move: 6 } as const
/**
 * The limit for the values in one transaction. It is well below `maxTransactionBytes` in
 * `core/store/types.ts`, to leave room for keys and events.
 */
const valueBytesMax = 2 ** 20
/** Upper bounds on the size of a record without ports, and on the size that each port adds. */
const recordBytes = 2048
const portBytes = 80

/** Returns a unit's ports and volumes, which determine the size of its records. */
type NeedsOf = (unit: UnitName) => Pick<Needs, 'ports' | 'volumes'> | undefined

/**
 * Splits a plan into transactions. A plan may remove unit A from a machine, place unit B there, and then place A there
 * again because A has `MachineOf=B`. That takes two transactions: no transaction may both delete a key and put it.
 */
export function* decisionChunks(
  decisions: readonly Decision[],
  needsOf: NeedsOf = () => undefined,
): Generator<readonly Decision[]> {
  let chunk: Decision[] = []
  let touchedPlacementKeys = new Set<string>()
  let cost = 0
  let bytes = 0
  for (const decision of decisions) {
    const { unit, machine } = decision
    const keys = [`${machine}/${unit}`]
    if (decision.kind === 'move') keys.push(`${decision.from}/${unit}`)
    const needs = needsOf(unit)
    const volumes = needs?.volumes?.length ?? 0
    const ownCost = operationCosts[decision.kind] + (decision.kind === 'unplace' ? 0 : volumes)
    // Two records: the placement on the new machine, and a reservation for the resources that the unit still occupies
    // on the old machine.
    const ownBytes = 2 * (recordBytes + portBytes * (needs?.ports.length ?? 0))
    cost += ownCost
    bytes += ownBytes
    const isFull = cost > maxOperationsPerTransaction || bytes > valueBytesMax
    if (chunk.length > 0 && (isFull || keys.some((key) => touchedPlacementKeys.has(key)))) {
      yield chunk
      chunk = []
      touchedPlacementKeys = new Set()
      cost = ownCost
      bytes = ownBytes
    }
    chunk.push(decision)
    for (const key of keys) touchedPlacementKeys.add(key)
  }
  if (chunk.length > 0) yield chunk
}

/** Groups writes into transactions. Each transaction gets as many as fit. */
export function writeChunks(all: readonly GuardedWrites[]): GuardedWrites[][] {
  const chunks: GuardedWrites[][] = []
  let cost = Infinity
  let bytes = 0
  for (const writes of all) {
    const ownCost = Math.max(writes.then.length, Math.ceil(writes.compare.length / 2))
    const ownBytes = writes.then.reduce((sum, each) => sum + bytesOf(each), 0)
    cost += ownCost
    bytes += ownBytes
    if (cost > maxOperationsPerTransaction || bytes > valueBytesMax) {
      chunks.push([writes])
      cost = ownCost
      bytes = ownBytes
    } else chunks.at(-1)?.push(writes)
  }
  return chunks
}

const bytesOf = (operation: Operation): number =>
  operation.kind === 'put' ? operation.value.length : 0
