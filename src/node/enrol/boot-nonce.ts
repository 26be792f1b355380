/**
 * Creates the nonces for boot scripts. With its nonce, a machine that boots over the network proves that a boot node
 * gave it the script. Only voters have the key for nonces. A boot node that is not a voter gets each nonce from a
 * voter, through the `boot.nonce` RPC.
 */
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { parseMac, parseUuid } from '../../core/netboot/hardware.ts'
import { formatIpv4, parseIpv4 } from '../../base/network/ipv4.ts'
import { makeNonce, type NonceRequest, parseNonce, verifyNonce } from '../../core/netboot/nonce.ts'
import { bindingsByAddress, nonces } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { BindingRecord } from '../../core/records/schemas/boot.ts'
import { readLocalRecord, readRecord } from '../cluster-state/record-access.ts'
import type { EnrolContext } from './context.ts'

type NonceContext = Pick<EnrolContext, 'clusterKeys' | 'store' | 'crypto' | 'clock'>

/**
 * Creates a nonce for the booting `machine`. Rejects with JGD_NOT_LEADER when this node does not have the key for
 * nonces: that code tells the caller to ask another node, which need not be the leader. Rejects with JGD_CONFLICT when
 * the address is supposed to come from this cluster's DHCP but is not bound to the machine.
 *
 * For an address from another DHCP server (`hasForeignAddress`), the voter has to trust the boot node. This is safe: a
 * boot node is trusted like a voter (its role ceiling is `voter`), so it could write a binding itself anyway.
 */
export async function createBootNonce(
  { clusterKeys, store, crypto, clock }: NonceContext,
  machine: NonceRequest,
): Promise<string> {
  const key = await clusterKeys.nonceKey()
  if (key === undefined) throw missingKeyError()
  if (!machine.hasForeignAddress && !(await isBound(store, machine))) {
    const { mac, address } = machine
    throw new JangadaError('JGD_CONFLICT', `${formatIpv4(address)} is not the address of ${mac}`)
  }
  return makeNonce(crypto, key, machine, Math.floor(clock.wallMs() / 1000))
}

/**
 * Whether this cluster created the nonce, and the machine has not enrolled with it yet. If so, the machine is still
 * booting and runs no container that could have read the nonce from the kernel command line.
 * Rejects with JGD_NOT_LEADER like `createBootNonce`.
 */
export async function isUnusedBootNonce(
  { clusterKeys, store, crypto, clock }: NonceContext,
  nonce: string,
): Promise<boolean> {
  const key = await clusterKeys.nonceKey()
  if (key === undefined) throw missingKeyError()
  // Accept only the current key, because a former voter still has the old keys.
  const check = verifyNonce(crypto, [key], nonce)
  if (check.kind === 'refused' || clock.wallMs() >= check.claims.expirySeconds * 1000) return false
  return (await readRecord(store, nonces, toHex(crypto.sha256(utf8(nonce))))) === undefined
}

const missingKeyError = (): JangadaError =>
  new JangadaError('JGD_NOT_LEADER', 'this machine does not have the key for boot nonces', {
    hint: 'send the request to a voter',
  })

/** Whether this cluster's DHCP has given `address` to the card `mac`. */
export async function isBound(
  store: EnrolContext['store'],
  { mac, address }: Pick<NonceRequest, 'mac' | 'address'>,
): Promise<boolean> {
  const text = formatIpv4(address)
  const matches = (binding: Stored<BindingRecord> | undefined): boolean =>
    binding?.value.mac === mac && binding.value.declinedMs === undefined
  // Fall back to a linearizable read, because the local copy may lack a binding that was committed a moment ago.
  return (
    matches(await readLocalRecord(store, bindingsByAddress, text)) ||
    matches(await readRecord(store, bindingsByAddress, text))
  )
}

/** The body of `boot.nonce`. */
export const encodeNonceRequest = (request: NonceRequest) => ({
  mac: request.mac,
  uuid: request.uuid ?? '',
  address: formatIpv4(request.address),
  hasForeignAddress: request.hasForeignAddress,
  mayChangeLink: request.mayChangeLink === true,
})

/** Undefined when the body is malformed. */
export function decodeNonceRequest(body: unknown): NonceRequest | undefined {
  const fields = (body ?? {}) as Record<string, unknown>
  const text = (value: unknown): string => (typeof value === 'string' ? value : '')
  const mac = parseMac(text(fields['mac']))
  const uuid = parseUuid(text(fields['uuid']))
  const address = parseIpv4(text(fields['address']))
  if (mac === undefined || address === undefined) return undefined
  const hasForeignAddress = fields['hasForeignAddress'] === true
  const mayChangeLink = fields['mayChangeLink'] === true
  return uuid === undefined && fields['uuid'] !== ''
    ? undefined
    : { mac, uuid, address, hasForeignAddress, mayChangeLink }
}

export const isBootNonce = (response: unknown): response is string =>
  typeof response === 'string' && parseNonce(response) !== undefined
