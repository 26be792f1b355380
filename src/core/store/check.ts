/**
 * The rules that a command must meet before it may enter the log. The API checks them, so that callers learn
 * of their mistakes before anything is proposed. `apply` checks them again instead of trusting the API.
 */
import { assertNever } from '../../base/assert.ts'
import type { Command, Compare, LeaseId, Operation, RangeRequest, Transaction } from './types.ts'
import * as bounds from './types.ts'

/** Limited because each compare takes time on every member. */
export const maxComparesPerTransaction = 2 * bounds.maxOperationsPerTransaction

/** Returns why `command` is invalid, worded as the end of a sentence. Returns undefined if it is valid. */
export function faultOfCommand(command: Command): string | undefined {
  switch (command.kind) {
    case 'transaction':
      return faultOfTransaction(command.transaction)
    case 'leaseGrant':
      return faultOfLeaseId(command.id) ?? faultOfTtl(command.ttlMs)
    case 'leaseRevoke':
      return faultOfLeaseId(command.id) ?? faultOfNonNegativeInteger(command.term, 'a term')
    case 'compact':
      return faultOfNonNegativeInteger(command.revision, 'a revision')
    default:
      return assertNever(command)
  }
}

export function faultOfSize(transaction: Transaction): string | undefined {
  const { compare, then, otherwise } = transaction
  if (compare.length > maxComparesPerTransaction) {
    return `a transaction has at most ${maxComparesPerTransaction} compares`
  }
  if (then.length + otherwise.length > bounds.maxOperationsPerTransaction) {
    return `a transaction has at most ${bounds.maxOperationsPerTransaction} operations`
  }
  if (bytesOfTransaction(transaction) > bounds.maxTransactionBytes) {
    return `a transaction has at most ${bounds.maxTransactionBytes} bytes`
  }
  return undefined
}

export function faultOfTransaction(transaction: Transaction): string | undefined {
  const { compare, then, otherwise } = transaction
  return (
    faultOfSize(transaction) ??
    faultOfNonNegativeInteger(transaction.term, 'a term') ??
    firstFault(compare, faultOfCompare) ??
    faultOfBranch(then) ??
    faultOfBranch(otherwise)
  )
}

/** Counts each byte of a key twice, because the log needs two bytes for one beyond ASCII. */
function bytesOfTransaction({ compare, then, otherwise }: Transaction): number {
  let bytes = 0
  for (const comparison of compare) {
    bytes += 2 * comparison.key.length + (comparison.target === 'value' ? comparison.to.length : 0)
  }
  for (const operation of [...then, ...otherwise]) {
    if (operation.kind === 'range') bytes += 2 * operation.range.key.length
    else bytes += 2 * operation.key.length
    if (operation.kind === 'put') bytes += operation.value.length
  }
  return bytes
}

function faultOfBranch(operations: readonly Operation[]): string | undefined {
  return firstFault(operations, faultOfOperation) ?? faultOfRepeatedKeys(operations)
}

function faultOfOperation(operation: Operation): string | undefined {
  switch (operation.kind) {
    case 'put':
      return (
        faultOfValue(operation.value) ??
        faultOfKey(operation.key) ??
        (operation.lease === undefined ? undefined : faultOfLeaseId(operation.lease))
      )
    case 'delete':
      return faultOfKey(operation.key) ?? faultOfRangeEnd(operation.rangeEnd)
    case 'range':
      return faultOfRange(operation.range)
    default:
      return assertNever(operation)
  }
}

export function faultOfRange(range: RangeRequest): string | undefined {
  return (
    faultOfKey(range.key) ??
    faultOfRangeEnd(range.rangeEnd) ??
    faultOfNonNegativeInteger(range.limit, 'a limit') ??
    faultOfNonNegativeInteger(range.revision, 'a revision')
  )
}

/**
 * Refuses to write a key twice, so that all operations of a transaction can take effect at one
 * revision, without an order.
 */
function faultOfRepeatedKeys(operations: readonly Operation[]): string | undefined {
  if (operations.length < 2) return undefined
  const puts = new Set<string>()
  for (const operation of operations) {
    if (operation.kind !== 'put') continue
    if (puts.has(operation.key)) return `a transaction may put ${operation.key} only once`
    puts.add(operation.key)
  }
  for (const operation of operations) {
    if (operation.kind !== 'delete') continue
    const { key, rangeEnd } = operation
    const isCovered =
      rangeEnd === undefined
        ? puts.has(key)
        : puts.values().some((put) => put >= key && put < rangeEnd)
    if (isCovered) return `a transaction cannot both put and delete a key (${key})`
  }
  return undefined
}

function faultOfCompare(compare: Compare): string | undefined {
  const fault = faultOfKey(compare.key)
  if (fault !== undefined) return fault
  if (compare.target === 'value') return faultOfValue(compare.to)
  return faultOfNonNegativeInteger(compare.to, 'a compared number')
}

function faultOfValue({ length }: Uint8Array): string | undefined {
  return length > bounds.maxValueBytes
    ? `a value has at most ${bounds.maxValueBytes} bytes`
    : undefined
}

function faultOfKey(key: string): string | undefined {
  if (key.length === 0 || key.length > bounds.maxKeyLength) {
    return `a key has 1 to ${bounds.maxKeyLength} bytes`
  }
  return key.isWellFormed() ? undefined : 'a key must be well-formed Unicode'
}

/**
 * The end of a range is not a key, and may be one byte longer: to make a key the last one in a range, the caller
 * sets the end to that key plus NUL.
 */
function faultOfRangeEnd(end: string | undefined): string | undefined {
  if (end === undefined) return undefined
  if (end.length > bounds.maxKeyLength + 1)
    return `the end of a range has at most ${bounds.maxKeyLength + 1} bytes`
  return end.isWellFormed() ? undefined : `the end of a range must be well-formed Unicode`
}

function faultOfLeaseId(id: LeaseId): string | undefined {
  if (id.length === 0 || id.length > bounds.maxLeaseIdLength) {
    return `a lease id has 1 to ${bounds.maxLeaseIdLength} characters`
  }
  return id.isWellFormed() ? undefined : `a lease id must be well-formed Unicode`
}

function faultOfTtl(ttlMs: number): string | undefined {
  const isWithin = Number.isSafeInteger(ttlMs) && ttlMs > 0 && ttlMs <= bounds.maxLeaseTtlMs
  return isWithin ? undefined : `the TTL of a lease is 1 to ${bounds.maxLeaseTtlMs} ms`
}

function faultOfNonNegativeInteger(value: number | undefined, what: string): string | undefined {
  if (value === undefined || (Number.isSafeInteger(value) && value >= 0)) return undefined
  return `${what} must be an integer >= 0`
}

function firstFault<T>(
  items: readonly T[],
  fault: (item: T) => string | undefined,
): string | undefined {
  for (const item of items) {
    const found = fault(item)
    if (found !== undefined) return found
  }
  return undefined
}
