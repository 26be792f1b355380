/** The calls that confirm that no machine or proxy sends new connections to a stopping container. */
import * as Type from 'typebox'
import { ipv4Address } from '../../core/records/fields.ts'
import { defineCall } from '../wire/calls.ts'

/** The size of a machine's subnet. */
export const addressesPerCallMax = 1024
/** A machine that owes a confirmation for this long is overdue. A node may need that time to restart. */
export const overdueMs = 15_000

/** The pause after each call. It grows with the cluster, so that the leader's load does not. */
export const askEveryMs = (machines: number): number => Math.min(Math.max(100, 3 * machines), 1500)

const addresses = Type.Array(ipv4Address, { maxItems: addressesPerCallMax })

/** Asks the leader which of the caller's containers must keep serving. A machine that does not lead answers null. */
export const unconfirmedCall = defineCall({
  name: 'overlay.unconfirmed',
  callers: 'all',
  request: addresses,
  response: Type.Union([addresses, Type.Null()]),
  timeoutMs: 5000,
})

/** Asks a machine to which of these addresses its kernel, name server or proxies may still lead. */
export const addressesInUseCall = defineCall({
  name: 'overlay.in-use',
  callers: 'trusted',
  request: addresses,
  response: addresses,
  timeoutMs: overdueMs,
})
