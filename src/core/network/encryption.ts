/**
 * Decides which WireGuard key belongs to which machine, and how two machines reach each other.
 *
 * WireGuard identifies a peer by its public key, and every machine can read all keys. A machine that reported another
 * machine's key would replace that peer everywhere. So machines use only the keys that the leader has accepted.
 */
import type { Transport } from '../../base/network/overlay.ts'
import type { Stored } from '../records/record.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { EncryptionRecord } from '../records/schemas/overlay.ts'

type Report = Pick<Stored<Pick<MachineRecord, 'id' | 'encryption'>>, 'value' | 'modRevision'>

/**
 * Each machine reports its public key, or the reason why it has none. Returns the accepted reports by machine.
 * `current` contains the reports accepted so far. An accepted key never moves to another machine. If several machines
 * report the same new key, the first writer gets it. A machine whose report is refused keeps its earlier report.
 */
export function acceptEncryption(
  machines: readonly Report[],
  current: ReadonlyMap<string, EncryptionRecord | undefined>,
): ReadonlyMap<string, EncryptionRecord | undefined> {
  const accepted = new Map(current)
  const taken = new Set(current.values().map((each) => each?.publicKey))
  for (const { value } of machines.toSorted((a, b) => a.modRevision - b.modRevision)) {
    if (value.encryption === undefined) continue
    const { publicKey, reason } = value.encryption
    if (publicKey === undefined) accepted.set(value.id, reason === undefined ? {} : { reason })
    else if (!taken.has(publicKey)) accepted.set(value.id, { publicKey })
    taken.add(publicKey)
  }
  return accepted
}

/** How this machine sends overlay traffic to another machine. `peer` is the accepted report of that machine. */
export function transportTo(
  peer: EncryptionRecord | undefined,
  ownKey: string | undefined,
): Transport {
  if (ownKey === undefined) return { kind: 'plain' }
  if (peer === undefined) return { kind: 'blocked' }
  const { publicKey } = peer
  return publicKey === undefined ? { kind: 'plain' } : { kind: 'wireguard', publicKey }
}
