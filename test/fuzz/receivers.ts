/**
 * A *receiver* is code that parses untrusted input from the boot network. This file lists all receivers, with valid
 * sample inputs. They run as in a node, but without a network.
 */
import { timingSafeEqual } from 'node:crypto'
import { fromHex, fromUtf8, utf8 } from '../../src/base/encoding/bytes.ts'
import type { SeededRandom } from '../support/random.ts'
import { decide } from '../../src/core/netboot/dhcp/decide.ts'
import { option } from '../../src/core/netboot/dhcp/options.ts'
import { encodeProbe, findOfferingServer } from '../../src/core/netboot/dhcp/probe.ts'
import { makeNonce, nonceInScript, verifyNonce } from '../../src/core/netboot/nonce.ts'
import { openTftpServer } from '../../src/node/boot/tftp-server.ts'
import { Discovery } from '../../src/node/wire/discovery.ts'
import type { DatagramOptions, Endpoint } from '../../src/ports/network/datagrams.ts'
import {
  biosRom,
  machineWithBinding,
  ip,
  ipxe,
  link,
  mac,
  ovmf,
  parse,
} from '../core/netboot/clients.ts'
import {
  request,
  requestedIpOption,
  serverIdOption,
  udhcpc,
  uuid,
} from '../core/netboot/clients.ts'
import { crypto, digestOf, kernelPath, makeBootNode, nonceKey } from '../node/boot/boot-http.ts'
import { makeBootLink, makeRelayedSubnet } from '../node/boot/boot-link.ts'
import { bootLink, quietLog, runLoopTurns, simulatedLink } from '../node/boot/simulated-link.ts'
import { unconfigured } from '../node/boot/simulated-link.ts'
import { SimulatedClock, SimulatedTime } from '../sim/ports/clock.ts'
import { dhcpSamples, tftpSamples } from './netboot.ts'

/** Passes one input to the receiver. Returns a short label for the outcome. */
export type Receive = (input: Uint8Array) => string | Promise<string>

export interface Receiver {
  readonly name: string
  readonly samples: readonly Uint8Array[]
  /** Starts the receiver, which runs until `signal` aborts. */
  readonly open: (random: SeededRandom, signal: AbortSignal) => Promise<Receive>
}

const client: Endpoint = { address: '10.77.0.150', port: 68 }
const relay: Endpoint = { address: '10.5.0.1', port: 67 }

const relayedSamples = [biosRom, ovmf, ipxe, udhcpc].flatMap((dhcpClient) => {
  const linkSelection = [option.relayAgent, fromHex('0102000105040a050000')] as const
  const fields = { client: dhcpClient, giaddr: ip(relay.address), extraOptions: [linkSelection] }
  const chosen = [requestedIpOption('10.5.0.150'), serverIdOption('10.77.0.10'), linkSelection]
  return [
    request({ ...fields, type: 'discover' }),
    request({ ...fields, type: 'request', extraOptions: chosen }),
  ]
})

const dhcp = (mode: 'full' | 'proxy'): Receiver => ({
  name: mode === 'full' ? 'DHCP requests' : 'DHCP requests beside another DHCP server',
  samples: [...dhcpSamples, ...relayedSamples],
  open: async (random, signal) => {
    const subnet = { subnet: '10.5.0.0/24', relays: [relay.address], dhcp: mode }
    const relayed = [makeRelayedSubnet(subnet)]
    const { receive, wait } = await simulatedLink(
      { teardown: (stop) => signal.addEventListener('abort', stop) },
      makeBootLink('10.77.0.10', 24, { dhcp: mode }),
      { relayedSubnets: () => relayed },
    )
    let received = 0
    return (input) => {
      received += 1
      const sender = random.pick([unconfigured, unconfigured, client, relay])
      const [reply] = receive(input, sender, random.chance(0.8) ? 67 : 4011)
      const result = reply?.messageType ?? 'no reply'
      if (received % 100 !== 0) return result
      // Let the server finish writing its pending bindings.
      wait(1000)
      return runLoopTurns().then(() => result)
    }
  },
})

/** Replies to the DHCP probe, which a node sends to detect other DHCP servers. */
const dhcpOffers: Receiver = {
  name: 'DHCP offers',
  samples: [1, 2].flatMap((xid) => {
    const reply = decide(parse(encodeProbe(mac, xid)), link, machineWithBinding)
    return reply.kind === 'reply' ? [reply.reply.bytes] : []
  }),
  open: async () => (input) =>
    findOfferingServer(input, ip('10.77.0.1'), { mac, xid: 1 }) === undefined
      ? 'ignored'
      : 'server found',
}

const tftp: Receiver = {
  name: 'TFTP',
  samples: tftpSamples,
  open: async (random, signal) => {
    const time = new SimulatedTime(random)
    /** The first socket receives the requests, and every further socket belongs to a transfer. */
    const sockets = new Set<DatagramOptions['onMessage']>()
    let sent = 0
    const tftpServer = await openTftpServer({
      datagrams: {
        links: () => [],
        open: async ({ port, onMessage }) => {
          sockets.add(onMessage)
          const close = (): void => void sockets.delete(onMessage)
          return { port, send: () => (sent += 1), close }
        },
        connect: async ({ onMessage }) => {
          sockets.add(onMessage)
          const close = (): void => void sockets.delete(onMessage)
          return { send: (messages) => (sent += messages.length), close }
        },
      },
      clock: new SimulatedClock(time, random),
      log: quietLog,
      metrics: { count: () => {}, gauge: () => {}, observe: () => {} },
      bindings: { lookupAddress: () => mac },
      boots: { machineAt: () => undefined },
      link: bootLink,
      relayedSubnets: () => [],
      files: new Map([['undionly.kpxe', random.bytes(5000)]]),
      onBootStep: () => {},
    })
    signal.addEventListener('abort', () => tftpServer.close())
    let received = 0
    return (input) => {
      received += 1
      sent = 0
      const all = [...sockets]
      const receive = random.chance(0.5) ? all[0] : random.pick(all)
      receive?.(input, { address: client.address, port: random.integer(2000, 2003) })
      const result = sent === 0 ? 'no response' : 'response'
      return received % 20 === 0 ? time.runFor(500).then(() => result) : result
    }
  },
}

const httpSamples = [
  `GET /boot/script.ipxe?mac=${mac}&uuid=${uuid}&serial=7XK2`,
  `HEAD /boot/script.ipxe?mac=${mac.replaceAll(':', '%3A')}`,
  'GET /boot/grubx64.efi',
  `GET ${kernelPath}?nonce=N1.525400123456.0.0a4d0096.1700000600.${digestOf('0')}\nbytes=0-3`,
  `GET ${kernelPath}\nbytes=-5`,
  'GET /boot/report/system-starts',
  'POST /boot/report/no-memory',
].map((text) => utf8(text))

const http: Receiver = {
  name: 'boot requests over HTTP',
  samples: httpSamples,
  open: async () => {
    const { ask } = makeBootNode()
    return async (input) => {
      const [start = '', range] = fromUtf8(input).split('\n')
      const [method = '', target = ''] = start.split(' ')
      const [path = '', query] = target.split('?')
      const { status, body } = await ask({
        method,
        path,
        query: new Map(new URLSearchParams(query)),
        headers: { range },
      })
      if (typeof body !== 'string') for await (const _ of body);
      return String(status)
    }
  },
}

const subject = { mac, uuid, address: ip(client.address) }

const nonces: Receiver = {
  name: 'boot nonces',
  samples: [subject, { ...subject, uuid: undefined }].map((machine) =>
    utf8(makeNonce(crypto, nonceKey, machine, 1_700_000_000)),
  ),
  open: async () => (input) => {
    const text = fromUtf8(input)
    nonceInScript(`kernel jangada.nonce=${text}`)
    const verifier = { ...crypto, constantTimeEqual: timingSafeEqual }
    const result = verifyNonce(verifier, [nonceKey], text)
    return result.kind === 'refused' ? result.reason : result.kind
  },
}

const clusterId = 'c1'.repeat(16)

/** Port 7382/udp, on which machines search for the members of their cluster. */
const searches: Receiver = {
  name: 'searches for members',
  samples: ['2', '3'].map((digit) => utf8(`jangada-call 1 ${clusterId} ${digit.repeat(32)}`)),
  open: async (random, signal) => {
    const time = new SimulatedTime(random)
    let receive: (message: Uint8Array, from: string) => void = () => {}
    let connections = 0
    const discovery = new Discovery({
      broadcasts: {
        open: async (_port, onMessage) => {
          receive = onMessage
          return { send: () => {}, close: () => {} }
        },
      },
      port: 7382,
      clusterId,
      machineId: '1'.repeat(32),
      isMember: () => true,
      msWithoutContact: () => 0,
      connect: async () => {
        connections += 1
        return '2'.repeat(32)
      },
      clock: new SimulatedClock(time, random),
      entropy: { bytes: (length) => random.bytes(length), integer: () => 0 },
      log: quietLog,
    })
    void discovery.run(signal)
    let received = 0
    return (input) => {
      received += 1
      connections = 0
      receive(input, `10.77.0.${random.integer(1, 254)}`)
      const result = connections === 0 ? 'ignored' : 'connection'
      return received % 20 === 0 ? time.runFor(500).then(() => result) : result
    }
  },
}

export const receivers: readonly Receiver[] = [
  dhcp('full'),
  dhcp('proxy'),
  dhcpOffers,
  tftp,
  http,
  nonces,
  searches,
]
