/** A DHCP server on a simulated link, without sockets. The test sends packets from any source address. */
import type { DhcpPacket } from '../../../src/core/netboot/dhcp/packet.ts'
import { formatIpv4 } from '../../../src/base/network/ipv4.ts'
import { defaultProfile } from '../../../src/core/netboot/profiles/profile.ts'
import type { BootCluster } from '../../../src/node/boot/bindings.ts'
import type { DhcpServerOptions } from '../../../src/node/boot/dhcp-server.ts'
import { BootsInProgress } from '../../../src/node/boot/boots-in-progress.ts'
import { type DhcpServer, openDhcpServer } from '../../../src/node/boot/dhcp-server.ts'
import { StoreBindings, type StoreBindingsOptions } from '../../../src/node/boot/store-bindings.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import type { DatagramOptions, Datagrams, Endpoint } from '../../../src/ports/network/datagrams.ts'
import type { Log } from '../../../src/ports/log.ts'
import { parse, request, requestedIpOption, serverIdOption } from '../../core/netboot/clients.ts'
import type { DhcpClientRequest } from '../../core/netboot/clients.ts'
import { makeBootLink } from './boot-link.ts'
import { localStore } from './local-store.ts'
import type { LocalAccess } from './local-store.ts'

export const bootLink = makeBootLink('10.77.0.10', 24)

/** The source address of a client that has no address. */
export const unconfigured: Endpoint = { address: '0.0.0.0', port: 68 }

export const quietLog: Log = {
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
  child: () => quietLog,
}

export const runLoopTurns = async (): Promise<void> => {
  for (let turn = 0; turn < 20; turn += 1) await new Promise((resolve) => setImmediate(resolve))
}

export interface SimulatedLink {
  readonly access: LocalAccess
  readonly clock: Clock
  readonly bindings: StoreBindings
  readonly boots: BootsInProgress
  /** Moves the server's clocks forward. */
  readonly wait: (ms: number) => void
  /** Passes the bytes of one datagram to the server. Returns the replies that it sends at once. */
  readonly receive: (bytes: Uint8Array, from: Endpoint, port: number) => readonly DhcpPacket[]
  /** Sends one packet to `port`, by default 67, and returns the replies to it. */
  readonly send: (
    fields: DhcpClientRequest,
    from: Endpoint,
    port?: number,
  ) => Promise<readonly DhcpPacket[]>
  readonly foreignServer: () => DhcpServer['foreignServer']
  /** Requests a lease, acting as a client that has no address yet. Returns the leased address. */
  readonly lease: (fields: Omit<DhcpClientRequest, 'type'>) => Promise<string | undefined>
}

export const simulatedCluster: BootCluster = {
  profileFor: async () => ({ ...defaultProfile, needsSerial: false }),
  hostnameFor: () => undefined,
  joinAddresses: () => [],
  caPin: () => '',
  clusterId: 'c1'.repeat(16),
  bootNodeAddresses: () => [],
  architecture: 'amd64',
  storedBinary: () => undefined,
  isBootNodeBinary: () => false,
  otherBootNodes: () => [],
  machineAddresses: () => [],
  dhcpSubnets: () => [],
  bootDriveCount: () => 0,
}

/** A clock that advances only when `wait` is called. Its timers never fire. */
function shiftableClock(): { readonly clock: Clock; readonly wait: (ms: number) => void } {
  let nowMs = 1_700_000_000_000
  const clock = {
    monotonicMs: () => nowMs,
    wallMs: () => nowMs,
    after: () => ({ cancel: () => {} }),
    atEndOfLoopTurn: () => {},
  }
  return {
    clock,
    wait: (ms) => {
      nowMs += ms
    },
  }
}

const fixedOptions = {
  log: quietLog,
  metrics: { count: () => {}, gauge: () => {}, observe: () => {} },
  cluster: simulatedCluster,
  httpPort: 7380,
  onBootStep: () => {},
  relayedSubnets: () => [],
  knownServers: { get: () => ({}), update: () => {} },
  onModeChange: () => {},
  onForeignServer: () => {},
  onProbeFailure: () => {},
  onUnknownRelay: () => {},
}

type SimulatedLinkChanges = Partial<
  Pick<
    DhcpServerOptions,
    | 'cluster'
    | 'relayedSubnets'
    | 'knownServers'
    | 'onForeignServer'
    | 'onUnknownRelay'
    | 'onBootStep'
  > &
    Pick<StoreBindingsOptions, 'probe'>
>

/** `replies` returns what the server has sent since the last `receive`. */
function recordedDatagrams(): Pick<SimulatedLink, 'receive'> & {
  readonly datagrams: Pick<Datagrams, 'open'>
  readonly replies: () => readonly DhcpPacket[]
} {
  let replies: DhcpPacket[] = []
  const receivers = new Map<number, DatagramOptions['onMessage']>()
  return {
    datagrams: {
      open: async ({ port, onMessage }) => {
        receivers.set(port, onMessage)
        return { port, send: (bytes) => replies.push(parse(bytes)), close: () => {} }
      },
    },
    receive: (bytes, from, port) => {
      replies = []
      receivers.get(port)?.(bytes, from)
      return replies
    },
    replies: () => replies,
  }
}

/** Stops the server when the test `t` ends. */
export async function simulatedLink(
  t: { readonly teardown: (stop: () => void) => void },
  link = bootLink,
  changes: SimulatedLinkChanges = {},
): Promise<SimulatedLink> {
  const { access } = localStore()
  const stop = new AbortController()
  const { clock, wait } = shiftableClock()
  const shared = { store: access, clock, log: quietLog, signal: stop.signal }
  const probe = changes.probe ?? { userOf: async () => undefined }
  const bindings = new StoreBindings({
    ...shared,
    probe,
    reserved: () => [],
    onPoolFull: () => {},
  })
  const boots = new BootsInProgress(shared)
  bindings.start()
  boots.start()
  t.teardown(() => stop.abort())
  const { datagrams, receive, replies } = recordedDatagrams()
  const dhcpServer = await openDhcpServer({
    datagrams,
    clock,
    bindings,
    boots,
    link,
    ...fixedOptions,
    ...changes,
  })
  await runLoopTurns()
  const send: SimulatedLink['send'] = async (fields, from, port = 67) => {
    receive(request(fields), from, port)
    await runLoopTurns()
    return replies()
  }
  return {
    access,
    bindings,
    boots,
    clock,
    wait,
    receive,
    send,
    foreignServer: () => dhcpServer.foreignServer,
    lease: async (fields) => {
      const [offer] = await send({ ...fields, type: 'discover' }, unconfigured)
      if (offer === undefined) return undefined
      const address = formatIpv4(offer.yiaddr)
      const extraOptions = [requestedIpOption(address), serverIdOption(bootLink.link.address)]
      const [response] = await send({ ...fields, type: 'request', extraOptions }, unconfigured)
      return response?.messageType === 'ack' ? address : undefined
    },
  }
}
