/**
 * The WireGuard device of the overlay. It carries only VXLAN packets, between the overlay addresses of the machines. No
 * route leads to it: the forwarding entries of the VXLAN device name it. So if the device disappears, the packets are
 * dropped instead of being sent unencrypted.
 */
import { describeError } from '../base/errors.ts'
import {
  type OverlayMachine,
  overlayMtu,
  type OverlayTables,
  publicKeyPattern,
  wireguardDevice,
  wireguardPort,
} from '../base/overlay.ts'
import type { EncryptionSetup } from '../ports/overlay.ts'
import { hasProgram, runCommand } from './commands.ts'
import { wireguardChanges } from './overlay-rules.ts'

const timeoutMs = 30_000
const vxlanHeaderBytes = 50

const run = (program: string, args: string): Promise<string> =>
  runCommand(program, args.split(' '), { timeoutMs })

/** Undefined if the device or its key is missing. */
async function readPublicKey(): Promise<string | undefined> {
  const shown = await run('wg', `show ${wireguardDevice} public-key`).catch(() => '')
  return new RegExp(publicKeyPattern).exec(shown.trim())?.[0]
}

export async function setUpWireguard(): Promise<EncryptionSetup> {
  if (!(await hasProgram('wg')))
    return { reason: 'no-wg-program', cause: 'the program wg is not installed' }
  try {
    const publicKey = (await readPublicKey()) ?? (await createDevice())
    // This fails if another program has the port.
    await run('wg', `set ${wireguardDevice} listen-port ${wireguardPort}`)
    await run('ip', `link set ${wireguardDevice} mtu ${overlayMtu + vxlanHeaderBytes} up`)
    return { publicKey }
  } catch (error) {
    const cause = describeError(error)
    const isUnknown = /Unknown device type|Operation not supported/.test(cause)
    return { reason: isUnknown ? 'no-kernel-support' : 'setup-failed', cause }
  }
}

/** Resolves with the public key. */
async function createDevice(): Promise<string> {
  // An earlier process may have ended before it gave its device a key.
  await run('ip', `link delete ${wireguardDevice}`).catch(() => undefined)
  await run('ip', `link add ${wireguardDevice} type wireguard`)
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

export const isWireguardIntact = async ({ own, publicKey }: OverlayTables): Promise<boolean> =>
  publicKey === undefined || ((await isUpWithAddress(own)) && (await readPublicKey()) === publicKey)

/** The sessions with unchanged peers continue. `wg syncconf` is not used, because it needs the private key. */
export async function connectWireguardPeers({ own, peers }: OverlayTables): Promise<void> {
  if (!(await isUpWithAddress(own))) {
    await run('ip', `-4 address flush dev ${wireguardDevice}`)
    await run('ip', `address add ${own.overlayAddress}/32 dev ${wireguardDevice}`)
  }
  const present = (await run('wg', `show ${wireguardDevice} peers`)).match(/\S+/g) ?? []
  const changes = wireguardChanges(peers, present)
  if (changes.length > 0) await run('wg', `set ${wireguardDevice} ${changes.join(' ')}`)
}
