/**
 * The WireGuard device of the overlay. It carries only VXLAN packets, between the overlay addresses of the machines. No
 * route leads to it: instead, the forwarding entries of the VXLAN device specify it as their outgoing device. So if the
 * device disappears, the packets are dropped instead of being sent unencrypted.
 */
import { describeError } from '../../base/errors.ts'
import {
  type OverlayMachine,
  overlayMtu,
  type OverlayTables,
  publicKeyPattern,
  wireguardDevice,
  wireguardPort,
} from '../../base/network/overlay.ts'
import type { EncryptionSetup } from '../../ports/network/overlay.ts'
import { hasProgram, runCommand } from '../commands.ts'
import { wireguardChanges } from './rules.ts'

const timeoutMs = 30_000
const vxlanHeaderBytes = 50

const run = (program: string, args: string): Promise<string> =>
  runCommand(program, args.split(' '), { timeoutMs })

const show = async (what: string): Promise<readonly string[]> =>
  (await run('wg', `show ${what}`)).match(/\S+/g) ?? []

/**
 * Undefined if the device or its key is missing. Rejects if `wg` fails, because a failure does not prove that the key
 * is missing.
 */
async function readPublicKey(): Promise<string | undefined> {
  if (!(await show('interfaces')).includes(wireguardDevice)) return undefined
  const [shown = ''] = await show(`${wireguardDevice} public-key`)
  return new RegExp(publicKeyPattern).exec(shown)?.[0]
}

export async function setUpWireguard(takenKeys: ReadonlySet<string>): Promise<EncryptionSetup> {
  if (!(await hasProgram('wg')))
    return { reason: 'no-wg-program', cause: 'the program wg is not installed' }
  if (!(await show('interfaces')).includes(wireguardDevice)) {
    try {
      await run('ip', `link add ${wireguardDevice} type wireguard`)
    } catch (error) {
      const cause = describeError(error)
      if (!/Unknown device type|Operation not supported/.test(cause)) throw error
      return { reason: 'no-kernel-support', cause }
    }
  }
  const present = await readPublicKey()
  const publicKey = present === undefined || takenKeys.has(present) ? await createKey() : present
  // This fails if another program is using the port.
  await run('wg', `set ${wireguardDevice} listen-port ${wireguardPort}`)
  await run('ip', `link set ${wireguardDevice} mtu ${overlayMtu + vxlanHeaderBytes} up`)
  return { publicKey }
}

/** Resolves with the public key. */
async function createKey(): Promise<string> {
  // The private key passes through a pipe, and never enters this process.
  const script = `wg genkey | wg set ${wireguardDevice} private-key /dev/stdin`
  await runCommand('sh', ['-c', script], { timeoutMs })
  const publicKey = await readPublicKey()
  if (publicKey === undefined) throw new Error(`wg has not given ${wireguardDevice} a key`)
  return publicKey
}

async function isUpWithAddress({ overlayAddress }: OverlayMachine): Promise<boolean> {
  const shown = await run('ip', `-4 address show dev ${wireguardDevice} up`).catch(() => '')
  return shown.includes(` ${overlayAddress}/32 `)
}

/** Rejects if `wg` fails. */
export async function isWireguardIntact({
  own,
  publicKey,
  peers,
}: OverlayTables): Promise<boolean> {
  if (publicKey === undefined) return true
  if (!(await isUpWithAddress(own)) || (await readPublicKey()) !== publicKey) return false
  const present = new Set(await show(`${wireguardDevice} peers`))
  return peers.every(
    ({ transport }) => transport.kind !== 'wireguard' || present.has(transport.publicKey),
  )
}

/** Sessions with unchanged peers are not interrupted. `wg syncconf` is not used, because it needs the private key. */
export async function connectWireguardPeers({ own, peers }: OverlayTables): Promise<void> {
  if (!(await isUpWithAddress(own))) {
    await run('ip', `-4 address flush dev ${wireguardDevice}`)
    await run('ip', `address add ${own.overlayAddress}/32 dev ${wireguardDevice}`)
  }
  const changes = wireguardChanges(peers, await show(`${wireguardDevice} peers`))
  if (changes.length > 0) await run('wg', `set ${wireguardDevice} ${changes.join(' ')}`)
}
