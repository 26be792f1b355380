/**
 * A netbooted machine that keeps its state on a disk also acts as a boot node, on the link that it booted from. So
 * the cluster can still boot new machines when the first boot node is gone. The setting
 * `boot-nodes` switches this off.
 */
import { describeError } from '../../base/errors.ts'
import { findBootLink } from '../../core/netboot/boot-link.ts'
import { isHostIn, parseIpv4 } from '../../base/network/ipv4.ts'
import { clusterSettings } from '../../core/records/keyspace.ts'
import { readLocalRecord } from '../../node/cluster-state/record-access.ts'
import type { StoreAccess } from '../../node/replica/store-access.ts'
import { readBootCardMac } from '../../platform/host/network-cards.ts'
import { networkLinks } from '../../platform/sockets/datagrams.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { kernelArgument } from '../machine/machine.ts'

/** How soon a change of the setting takes effect. */
const checkMs = 5000

/** The name of the link over which this machine booted; undefined while it has no address there. */
export async function ownBootLink(): Promise<string | undefined> {
  const bootUrl = (await kernelArgument('binary')) ?? ''
  const origin = {
    server: URL.canParse(bootUrl) ? parseIpv4(new URL(bootUrl).hostname) : undefined,
    mac: await readBootCardMac('/'),
  }
  const link = findBootLink(networkLinks(), origin)
  // A machine that started from its disk may have been moved to another network, where it must not serve DHCP. A
  // changed subnet reveals the move.
  const [previousAddressText, prefix] = ((await kernelArgument('address')) ?? '').split('/')
  const previousAddress = parseIpv4(previousAddressText ?? '')
  const currentAddress = parseIpv4(link?.address ?? '')
  const isMoved =
    previousAddress !== undefined &&
    currentAddress !== undefined &&
    !isHostIn({ address: previousAddress, prefixLength: Number(prefix) }, currentAddress)
  return isMoved ? undefined : link?.name
}

export interface BootOthersOptions {
  readonly store: Pick<StoreAccess, 'range'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly findLink: () => Promise<string | undefined>
  /** Serves network boot on this link until `signal` aborts. Never rejects. */
  readonly serve: (link: string, signal: AbortSignal) => void
}

/** Calls `serve` each time `boot-nodes` becomes `all`. Runs until `signal` aborts. Never rejects. */
export async function bootOthersWhileAllowed(options: BootOthersOptions): Promise<void> {
  const { store, clock, log, signal, findLink, serve } = options
  let serving: AbortController | undefined
  while (!signal.aborted) {
    try {
      const settings = await readLocalRecord(store, clusterSettings, 'cluster')
      const isAllowed = settings !== undefined && settings.value.bootNodes !== 'linked'
      const link = isAllowed && serving === undefined ? await findLink() : undefined
      if (link !== undefined) {
        serving = new AbortController()
        serve(link, AbortSignal.any([signal, serving.signal]))
      } else if (!isAllowed) {
        serving?.abort()
        serving = undefined
      }
    } catch (error) {
      // While the setting cannot be read, this machine continues as before.
      log.debug('cannot read the setting for boot nodes', { cause: describeError(error) })
    }
    await sleep(clock, checkMs, signal)
  }
}
