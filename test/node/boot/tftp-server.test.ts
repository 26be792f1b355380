import t from 'tap'
import { concat, utf8 } from '../../../src/base/bytes.ts'
import { openTftpServer } from '../../../src/node/boot/tftp-server.ts'
import type { DatagramOptions } from '../../../src/ports/datagrams.ts'
import { bootLink, quietLog, runLoopTurns } from './simulated-link.ts'

/** Firmware often uses the same port on every boot. */
const client = { address: '10.77.0.150', port: 2070 }
const readRequest = (file: string): Uint8Array =>
  concat([new Uint8Array([0, 1]), utf8(`${file}\0octet\0`)])
const ack = (block: number): Uint8Array => new Uint8Array([0, 4, 0, block])

t.test(
  'a machine that was reset during a download gets no more blocks of that download',
  async (t) => {
    /** The sockets in the order in which they were opened. The first one receives the requests. */
    const sockets: { receive: (bytes: Uint8Array) => void; sent: number[]; isOpen: boolean }[] = []
    const open = async ({ port, onMessage }: DatagramOptions) => {
      const socket = {
        receive: (bytes: Uint8Array) => onMessage(bytes, client),
        sent: [] as number[],
        isOpen: true,
      }
      sockets.push(socket)
      const send = (bytes: Uint8Array) => void socket.sent.push(bytes[3] ?? -1)
      return { port, send, close: () => void (socket.isOpen = false) }
    }
    const server = await openTftpServer({
      datagrams: { links: () => [], open },
      clock: {
        monotonicMs: () => 0,
        wallMs: () => 0,
        after: () => ({ cancel: () => {} }),
        atEndOfLoopTurn: () => {},
      },
      log: quietLog,
      metrics: { count: () => {}, gauge: () => {}, observe: () => {} },
      bindings: { lookupAddress: () => undefined },
      boots: { machineAt: () => undefined },
      link: bootLink,
      relayedSubnets: () => [],
      files: new Map(['a', 'b'].map((name) => [name, new Uint8Array(2000)])),
      onBootStep: () => {},
    })
    t.teardown(() => server.close())
    const request = async (file: string) => {
      sockets[0]?.receive(readRequest(file))
      await runLoopTurns()
      return sockets.slice(1).map(({ sent, isOpen }) => (isOpen ? sent : 'closed'))
    }
    t.same(await request('a'), [[1]])
    t.same(await request('a'), [[1]], 'a retransmitted request starts no new transfer')
    sockets[1]?.receive(ack(1))
    t.same(await request('a'), ['closed', [1]], 'the same file from the beginning')
    t.same(await request('b'), ['closed', 'closed', [1]], 'another file')
  },
)
