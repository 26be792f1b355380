/** Describes whether the overlay, the network between containers on different machines, is encrypted. */
import type { PlainReason } from '../../../base/network/overlay.ts'
import type { MachineRow } from '../../../node/api/response-schemas.ts'

type Machine = Pick<MachineRow, 'name' | 'overlay'>

const namesShown = 3

const reasonTexts: Readonly<Record<PlainReason | 'unknown', string>> = {
  'no-kernel-support': 'the kernel has no WireGuard',
  'no-wg-program': 'wireguard-tools is not installed',
  unknown: 'see the log of its node',
}

/** For example `to and from n2, n3 (the kernel has no WireGuard)`. Undefined if all traffic is encrypted. */
function plainTrafficText(machines: readonly Machine[]): string | undefined {
  const plain = machines.flatMap(({ name, overlay }) =>
    overlay?.isEncrypted === false ? { name, reason: overlay.reason } : [],
  )
  const groups = [...Map.groupBy(plain, ({ reason }) => reason)].map(([reason, all]) => {
    const names = all.slice(0, namesShown).map(({ name }) => name)
    const more = all.length > namesShown ? ` and ${all.length - namesShown} more` : ''
    return `${names.join(', ')}${more} (${reasonTexts[reason]})`
  })
  return groups.length === 0 ? undefined : `to and from ${groups.join(', ')}`
}

/** Undefined if the cluster does not use the overlay. */
export function encryptionText(machines: readonly Machine[]): string | undefined {
  if (machines.every(({ overlay }) => overlay === undefined)) return undefined
  const plain = plainTrafficText(machines)
  return plain === undefined ? 'encrypted by WireGuard' : `not encrypted ${plain}`
}

export function machineEncryptionText({ overlay }: Machine): string {
  if (overlay === undefined) return ''
  return overlay.isEncrypted ? 'encrypted' : `not encrypted (${reasonTexts[overlay.reason]})`
}

/** The warning to print after a deployment, if there is one. */
export function encryptionWarnings(machines: readonly Machine[]): readonly string[] {
  const plain = machines.length > 1 ? plainTrafficText(machines) : undefined
  if (plain === undefined) return []
  return [
    `warning: the traffic of containers is not encrypted ${plain}. See "jangada docs networks"`,
  ]
}
