/** Tests that every implementation of `ports/Datagrams` must pass. */
import type { Test } from 'tap'
import { fromUtf8, utf8 } from '../../src/base/bytes.ts'
import type { DatagramSocket, Datagrams, Endpoint, Link } from '../../src/ports/datagrams.ts'

export interface DatagramsFixture {
  readonly datagrams: Datagrams
  /** A link on which the sockets of this implementation reach each other. */
  readonly link: Link
  /** Lets time pass until `promise` settles. A real network only needs to wait. */
  readonly run: <T>(promise: Promise<T>) => Promise<T>
}

interface Mailbox {
  readonly socket: DatagramSocket
  readonly received: { readonly text: string; readonly from: Endpoint }[]
  /** Resolves once `count` messages have arrived in total. */
  readonly waitForMessages: (count: number) => Promise<void>
}

async function open(fixture: DatagramsFixture, port = 0): Promise<Mailbox> {
  const received: Mailbox['received'] = []
  let wake = (): void => {}
  const onMessage = (message: Uint8Array, from: Endpoint): void => {
    received.push({ text: fromUtf8(message), from })
    wake()
  }
  const socket = await fixture.run(
    fixture.datagrams.open({ link: fixture.link, port, broadcast: false, onMessage }),
  )
  const waitForMessages = (count: number): Promise<void> =>
    new Promise((resolve) => {
      wake = () => {
        if (received.length >= count) resolve()
      }
      wake()
    })
  return { socket, received, waitForMessages: (count) => fixture.run(waitForMessages(count)) }
}

export function datagramsContract(t: Test, makeFixture: () => DatagramsFixture): void {
  t.test('a datagram arrives whole, with the address and port of its sender', async (t) => {
    const fixture = makeFixture()
    const [first, other] = [await open(fixture), await open(fixture)]
    t.ok(
      first.socket.port > 0 && first.socket.port !== other.socket.port,
      'port 0 selects a free port',
    )
    first.socket.send(utf8('ping'), { address: fixture.link.address, port: other.socket.port })
    await other.waitForMessages(1)
    const from = { address: fixture.link.address, port: first.socket.port }
    t.same(other.received, [{ text: 'ping', from }])
    other.socket.send(utf8(''), from)
    await first.waitForMessages(1)
    t.same(
      first.received,
      [{ text: '', from: { ...from, port: other.socket.port } }],
      'an empty datagram arrives too',
    )
    for (const { socket } of [first, other]) socket.close()
  })

  t.test('a port belongs to one socket until that socket closes', async (t) => {
    const fixture = makeFixture()
    const first = await open(fixture)
    await t.rejects(open(fixture, first.socket.port), { code: 'JGD_PORT_TAKEN' })
    first.socket.close()
    const second = await open(fixture, first.socket.port)
    t.equal(second.socket.port, first.socket.port)
    second.socket.close()
  })

  t.test('sending without a receiver, or after closing, is not an error', async (t) => {
    const fixture = makeFixture()
    const [closed, sender, receiver] = [
      await open(fixture),
      await open(fixture),
      await open(fixture),
    ]
    const to = (mailbox: Mailbox): Endpoint => ({
      address: fixture.link.address,
      port: mailbox.socket.port,
    })
    closed.socket.close()
    closed.socket.close()
    closed.socket.send(utf8('too late'), to(receiver))
    sender.socket.send(utf8('to the closed socket'), to(closed))
    sender.socket.send(utf8('to the receiver'), to(receiver))
    await receiver.waitForMessages(1)
    t.same(
      receiver.received.map(({ text }) => text),
      ['to the receiver'],
    )
    for (const { socket } of [sender, receiver]) socket.close()
  })
}
