/** The compares of a transaction. The store evaluates the usual ones itself; `txn.ts` evaluates the others. */
import { compareBytes } from '../../../../base/encoding/bytes.ts'
import type { Compare, KeyValue } from '../../../../core/store/types.ts'
import { rejectSystemKeys } from '../../kv/shapes.ts'
import { nameOf, unsupportedError } from './errors.ts'
import { keyOf, leaseNumberOf } from './keys.ts'
import * as messages from './messages.ts'
import type { Decoded } from './schema.ts'

export interface Condition {
  readonly key: string
  /** The same condition for the store; undefined if the store cannot evaluate it. */
  readonly compares: readonly Compare[] | undefined
  /** `item` is undefined when the key does not exist. */
  holds(item: KeyValue | undefined): boolean
}

const signs = { EQUAL: '=', GREATER: '>', LESS: '<', NOT_EQUAL: '!=' } as const
const numberFields = { VERSION: 'version', CREATE: 'createRevision', MOD: 'modRevision' } as const

/** Throws for an invalid or unsupported compare. Also throws for a system key, whose value a compare would reveal. */
export function conditionOf(compare: Decoded<typeof messages.Compare>): Condition {
  const key = keyOf(compare.key)
  rejectSystemKeys({ key })
  if (compare.rangeEnd.length > 0) {
    throw unsupportedError('a compare of a range is not supported; compare single keys')
  }
  const is = signs[nameOf(messages.CompareResult, compare.result)]
  const name = nameOf(messages.CompareTarget, compare.target)
  if (name === 'VALUE') {
    const to = compare.value
    // In etcd, a value compare always fails if the key does not exist.
    const exists: Compare = { target: 'version', key, is: '>', to: 0 }
    return {
      key,
      compares: is === '=' || is === '!=' ? [{ target: 'value', key, is, to }, exists] : undefined,
      holds: (item) => item !== undefined && matchesOperator(compareBytes(item.value, to), is),
    }
  }
  if (name === 'LEASE') {
    const holds: Condition['holds'] = (item) =>
      matchesOperator((leaseNumberOf(item?.lease) ?? 0n) - compare.lease, is)
    return { key, compares: undefined, holds }
  }
  const target = numberFields[name]
  const to = Number(compare[target])
  return {
    key,
    compares: to >= 0 && Number.isSafeInteger(to) ? [{ target, key, is, to }] : undefined,
    holds: (item) => matchesOperator((item?.[target] ?? 0) - to, is),
  }
}

function matchesOperator(
  difference: number | bigint,
  sign: (typeof signs)[keyof typeof signs],
): boolean {
  const actual = difference < 0 ? '<' : difference > 0 ? '>' : '='
  return sign === '!=' ? actual !== '=' : actual === sign
}
