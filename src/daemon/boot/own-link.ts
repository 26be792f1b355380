/**
 * A netbooted machine that keeps its state on a disk also acts as a boot node, on the link that it booted from. So
 * the cluster can still boot new machines when the first boot node is gone. The setting
 * `boot-nodes` switches this off.
 */
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../base/errors.ts'
import { findBootLink } from '../../core/netboot/boot-link.ts'
import { isHostIn, parseIpv4 } from '../../base/network/ipv4.ts'
import { clusterSettings } from '../../core/records/keyspace.ts'
import { follow } from '../../node/cluster-state/follow.ts'
import { RecordView } from '../../node/cluster-state/record-view.ts'
import type { StoreAccess } from '../../node/replica/store-access.ts'
import { readBootCardMac } from '../../platform/host/network-cards.ts'
import { networkLinks } from '../../platform/sockets/datagrams.ts'
import { atNextTick, type Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { kernelArgument } from '../machine/machine.ts'

/** The pause between two searches for the link. */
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
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly findLink: () => Promise<string | undefined>
  /** Serves network boot on this link until `signal` aborts. Never rejects. */
  readonly serve: (link: string, signal: AbortSignal) => void
}

/** Calls `serve` each time `boot-nodes` becomes `all`. Runs until `signal` aborts. Never rejects. */
export async function bootOthersWhileAllowed(options: BootOthersOptions): Promise<void> {
  const { log, signal, findLink, serve } = options
  let serving: AbortController | undefined
  const check = new CoalescedTask(async () => {
    try {
      const settings = view.get('cluster')
      const isAllowed = settings !== undefined && settings.value.bootNodes !== 'linked'
      const link = isAllowed && serving === undefined ? await findLink() : undefined
      if (link !== undefined) {
        serving = new AbortController()
        serve(link, AbortSignal.any([signal, serving.signal]))
      } else if (!isAllowed) {
        serving?.abort()
        serving = undefined
      } else if (serving === undefined) checkLater()
    } catch (error) {
      log.debug('cannot find the boot link', { cause: describeError(error) })
      checkLater()
    }
  })
  const checkLater = atNextTick(options, checkMs, () => check.request())
  const view = new RecordView(clusterSettings, () => check.request())
  await follow({ ...options, range: clusterSettings.range, copy: view })
}
