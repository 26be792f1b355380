/**
 * Gets another boot nonce for this machine when the cluster refuses the one on the kernel command line. The
 * nonce proves that this machine booted from a boot node.
 */
import { describeError, isJangadaError } from '../../base/errors.ts'
import { parseIpv4 } from '../../base/network/ipv4.ts'
import { nonceInScript, nonceLifetimeSeconds, parseNonce } from '../../core/netboot/nonce.ts'
import { fetchText } from '../../platform/http/plain-http.ts'
import { ownArchitecture } from '../../platform/version.ts'
import type { BootProof } from '../../node/enrol/join.ts'
import type { MachineFacts } from '../../node/enrol/messages.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { type BootArguments, macAt } from '../machine/machine.ts'

/** A boot node may be unable to issue a nonce for a while. The pauses also let an operator read the log. */
const refusalsUntilReboot = 7
const refusalPauseMs = 10_000

interface RebootOptions {
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly reboot: () => Promise<void>
}

/**
 * For a machine without an identity, which runs no units. A boot node gives a nonce only to a machine that it has seen
 * begin to boot, so only another boot helps if that node has restarted. Undefined after the request for the reboot, and
 * if `signal` aborts in a pause. Rejects with the other errors of `join`.
 */
export async function rebootIfNonceIsRefused<T>(
  join: () => Promise<T>,
  { clock, log, signal, reboot }: RebootOptions,
): Promise<T | undefined> {
  for (let refusals = 0; refusals < refusalsUntilReboot; refusals += 1) {
    if (refusals > 0) await sleep(clock, refusalPauseMs, signal)
    if (signal.aborted) return undefined
    try {
      return await join()
    } catch (error) {
      if (!isJangadaError(error, 'JGD_NONCE_INVALID')) throw error
      log.error('cannot join the cluster', {
        cause: describeError(error),
        next: 'the machine restarts within a minute, unless it gets another boot nonce',
      })
    }
  }
  await reboot()
  return undefined
}

/**
 * The proof with which this machine asks to join. A nonce is valid only for the card and the address that the boot node
 * saw. If Linux uses others, the machine first gets a nonce for those: the cluster would refuse the one on the command
 * line, and warn the operator of an attack. Never rejects.
 */
export async function bootProofOf(
  boot: BootArguments,
  log: Log,
  facts: MachineFacts,
): Promise<BootProof> {
  const newNonce = (): Promise<string | undefined> => requestBootNonce(boot, log, facts)
  const claims = parseNonce(boot.nonce)
  const hasMoved =
    claims?.mac !== macAt(facts.address) && claims?.address !== parseIpv4(facts.address)
  const nonce = hasMoved ? await newNonce() : undefined
  return { pin: boot.pin, nonce: nonce ?? boot.nonce, newNonce }
}

/**
 * Requests the boot script again, as iPXE does, from each boot node in turn. Undefined if no boot node gives
 * this machine a nonce, for example because the machine began to boot more than ten minutes ago. Never
 * rejects.
 */
export async function requestBootNonce(
  { nonce, binaryUrl, servers, links }: Omit<BootArguments, 'joinAddresses' | 'pin'>,
  log: Log,
  { address, serial }: Pick<MachineFacts, 'address' | 'serial'>,
): Promise<string | undefined> {
  const machine = parseNonce(nonce)
  if (machine === undefined) return undefined
  const { uuid } = machine
  // The nonce must be for the card over which the machine joins.
  const mac = macAt(address) ?? machine.mac
  const query = new URLSearchParams({
    mac,
    serial: serial ?? '',
    arch: ownArchitecture(),
    ...(uuid === undefined ? {} : { uuid }),
  })
  for (const base of [binaryUrl, ...[...links, ...servers].map((server) => `http://${server}`)]) {
    try {
      const url = new URL('/boot/script.ipxe', base)
      url.search = query.toString()
      const newNonce = nonceInScript(await fetchText(url))
      if (newNonce !== undefined) return newNonce
    } catch (error) {
      // The query of `binaryUrl` contains the nonce.
      const server = base.replace(/\?.*/, '')
      log.warn('cannot get a new boot nonce', { server, cause: describeError(error) })
    }
  }
  return undefined
}

/**
 * Whether the nonce on the kernel command line has expired. The wall clock alone does not prove this: it is still ahead
 * if the boot node did not answer the last request of the initramfs.
 */
export function hasExpired(nonce: string, wallMs: number, uptimeMs: number): boolean {
  const expirySeconds = parseNonce(nonce)?.expirySeconds ?? 0
  return wallMs >= expirySeconds * 1000 && uptimeMs >= nonceLifetimeSeconds * 1000
}
