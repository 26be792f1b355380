import t from 'tap'
import type { Test } from 'tap'
import { concat, utf8 } from '../../../src/base/bytes.ts'
import { openTftpServer } from '../../../src/node/boot/tftp-server.ts'
import type { DatagramOptions, Endpoint } from '../../../src/ports/datagrams.ts'
import { bootLink, quietLog, runLoopTurns } from './simulated-link.ts'

/** Firmware often uses the same port on every boot. */
const client = { address: '10.77.0.150', port: 2070 }
const readRequest = (file: string): Uint8Array =>
  concat([new Uint8Array([0, 1]), utf8(`${file}\0octet\0`)])
const ack = (block: number): Uint8Array => new Uint8Array([0, 4, 0, block])

async function startServer(t: Test) {
  /** The sockets in the order in which they were opened. The first one receives the requests. */
  const sockets: {
    receive: (bytes: Uint8Array, from?: Endpoint) => void
    sent: number[]
    isOpen: boolean
  }[] = []
  const open = async ({ port, onMessage }: DatagramOptions) => {
    const socket = {
      receive: (bytes: Uint8Array, from: Endpoint = client) => onMessage(bytes, from),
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
  return sockets
}

t.test(
  'a machine that was reset during a download gets no more blocks of that download',
  async (t) => {
    const sockets = await startServer(t)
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

t.test('200 machines that are switched on together all get their first block', async (t) => {
  const sockets = await startServer(t)
  for (let host = 20; host < 220; host += 1) {
    sockets[0]?.receive(readRequest('a'), { ...client, address: `10.77.0.${host}` })
  }
  await runLoopTurns()
  t.equal(sockets.slice(1).filter(({ sent }) => sent.includes(1)).length, 200)
})
