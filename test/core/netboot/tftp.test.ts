import t from 'tap'
import { concat, fromUtf8, toHex, utf8 } from '../../../src/base/encoding/bytes.ts'
import { assertPresent } from '../../../src/base/assert.ts'
import { SeededRandom } from '../../support/random.ts'
import { negotiateOptions, allowedName } from '../../../src/core/netboot/tftp/options.ts'
import { decodeTftp } from '../../../src/core/netboot/tftp/packet.ts'
import type { ReadRequest } from '../../../src/core/netboot/tftp/packet.ts'
import { retransmitAfterMs, Transfer } from '../../../src/core/netboot/tftp/transfer.ts'
import type { TransferEffect, TransferOutcome } from '../../../src/core/netboot/tftp/transfer.ts'

const readRequest = (text: string): ReadRequest => {
  const packet = decodeTftp(concat([new Uint8Array([0, 1]), utf8(text)]))
  if (packet?.kind !== 'read-request') throw new Error('not a read request')
  return packet
}
const ack = (block: number): Uint8Array => new Uint8Array([0, 4, (block >> 8) & 0xff, block & 0xff])

const newTransfer = (content: Uint8Array, options = ''): Transfer =>
  new Transfer(
    content,
    negotiateOptions(readRequest(`f\0octet\0${options}`), content.length, 1500),
    0,
  )

const sentPackets = (effects: readonly TransferEffect[]): Uint8Array[] =>
  effects.flatMap((effect) => (effect.kind === 'send' ? [effect.bytes] : []))
const outcome = (effects: readonly TransferEffect[]): TransferOutcome | undefined =>
  effects.flatMap((effect) => (effect.kind === 'finished' ? [effect.outcome] : []))[0]
/** Block numbers of the DATA packets. */
const blocks = (effects: readonly TransferEffect[]): number[] =>
  sentPackets(effects).map((bytes) => ((bytes[2] as number) << 8) | (bytes[3] as number))

const receive = (transfer: Transfer, bytes: Uint8Array, nowMs = 0): readonly TransferEffect[] =>
  transfer.step({ kind: 'packet', packet: decodeTftp(bytes) }, nowMs)

t.test('only requested options are granted, within bounds', (t) => {
  const negotiate = (options: string) =>
    negotiateOptions(readRequest(`f\0octet\0${options}`), 1000, 1500)
  t.same(negotiate('').granted, new Map())
  t.same(negotiate('tsize\x000\0').granted, new Map([['tsize', '1000']]))
  t.same(negotiate('BLKSIZE\x001468\0').granted, new Map([['blksize', '1468']]))
  t.equal(
    negotiate('blksize\x0065464\0').blockBytes,
    1468,
    'packets are not fragmented on the link',
  )
  t.same(
    negotiate('blksize\x007\0').granted,
    new Map(),
    "a value below the RFC's minimum counts as not requested",
  )
  t.same(negotiate('blksize\0big\0rollover\x000\0timeout\x003\0').granted, new Map())
  t.equal(negotiate('windowsize\x00900\0').windowBlocks, 64)
  t.end()
})

t.test('only listed files are served, whatever slashes the firmware adds to their names', (t) => {
  const allowed = (name: string): boolean => name === 'undionly.kpxe'
  for (const name of ['undionly.kpxe', '/undionly.kpxe', '\\undionly.kpxe', '//undionly.kpxe']) {
    t.equal(allowedName(name, allowed), 'undionly.kpxe')
  }
  for (const name of ['../undionly.kpxe', 'x/undionly.kpxe', 'undionly.kpxe/', '', '/etc/passwd']) {
    t.equal(allowedName(name, allowed), undefined)
  }
  t.end()
})

t.test('a client without options gets 512-byte blocks and an empty last block', (t) => {
  const content = new Uint8Array(1024).fill(7)
  const transfer = newTransfer(content)
  const first = transfer.start()
  t.same(blocks(first), [1])
  t.equal(sentPackets(first)[0]?.length, 516)
  t.same(blocks(receive(transfer, ack(1))), [2])
  const last = receive(transfer, ack(2))
  t.same(blocks(last), [3])
  t.equal(sentPackets(last)[0]?.length, 4, 'the file is a multiple of the block size')
  t.equal(outcome(receive(transfer, ack(3))), 'complete')
  t.same(receive(transfer, ack(3)), [], 'nothing is sent after the end')
  t.end()
})

t.test('options are agreed before the first block', (t) => {
  const transfer = newTransfer(new Uint8Array(10), 'tsize\x000\0blksize\x001024\0')
  const [offered] = sentPackets(transfer.start())
  t.equal(fromUtf8(assertPresent(offered, 'an OACK')), '\0\x06tsize\x0010\0blksize\x001024\0')
  t.same(receive(transfer, ack(1)), [], 'ACK 0 is the only valid response to an OACK')
  t.same(blocks(receive(transfer, ack(0))), [1])
  t.equal(outcome(receive(transfer, ack(1))), 'complete')
  t.end()
})

t.test('EDK2 asks only for the size, and ends that transfer with ERROR 8', (t) => {
  const transfer = newTransfer(new Uint8Array(10), 'tsize\x000\0')
  transfer.start()
  const effects = receive(transfer, concat([new Uint8Array([0, 5, 0, 8]), utf8('User aborted\0')]))
  t.equal(outcome(effects), 'stopped-by-client')
  t.ok(transfer.finished)
  t.end()
})

t.test(
  'an unacknowledged packet is retransmitted with backoff until the transfer times out',
  (t) => {
    const transfer = newTransfer(new Uint8Array(600))
    const [first] = sentPackets(transfer.start())
    let nowMs = 0
    for (const waitMs of retransmitAfterMs.slice(0, -1)) {
      t.same(transfer.step({ kind: 'tick' }, nowMs + waitMs - 1), [], 'nothing is resent early')
      nowMs += waitMs
      t.same(sentPackets(transfer.step({ kind: 'tick' }, nowMs)), [first])
    }
    t.equal(outcome(transfer.step({ kind: 'tick' }, transfer.deadlineMs)), 'timed-out')
    t.end()
  },
)

t.test('a transfer whose last ACK is lost is complete', (t) => {
  for (const [acknowledged, expected] of [
    [3, 'complete'],
    [2, 'timed-out'],
  ] as const) {
    const transfer = newTransfer(new Uint8Array(2000))
    transfer.start()
    for (let block = 1; block <= acknowledged; block += 1) receive(transfer, ack(block))
    let effects: readonly TransferEffect[] = []
    while (!transfer.finished) effects = transfer.step({ kind: 'tick' }, transfer.deadlineMs)
    t.equal(outcome(effects), expected)
  }
  t.end()
})

t.test('a lost block is retransmitted sooner to a fast client', (t) => {
  const transfer = newTransfer(new Uint8Array(2000))
  transfer.start()
  receive(transfer, ack(1), 20)
  t.same(blocks(receive(transfer, ack(2), 40)), [3])
  t.equal(transfer.deadlineMs, 120, 'the timeout is four times the last round-trip time')
  t.same(blocks(transfer.step({ kind: 'tick' }, 120)), [3])
  t.equal(transfer.deadlineMs, 620, 'the next timeout allows for a slow client')
  t.end()
})

t.test('a repeated ACK causes no duplicate blocks (Sorcerer’s Apprentice Syndrome)', (t) => {
  const transfer = newTransfer(new Uint8Array(2000))
  transfer.start()
  t.same(blocks(receive(transfer, ack(1))), [2])
  t.same(receive(transfer, ack(1)), [])
  t.same(receive(transfer, ack(0)), [])
  t.same(receive(transfer, ack(9)), [], 'an ACK of an unsent block is ignored')
  t.end()
})

t.test('an ACK from inside a window shows which block was lost', (t) => {
  const transfer = newTransfer(new Uint8Array(512 * 10), 'windowsize\x004\0')
  transfer.start()
  t.same(blocks(receive(transfer, ack(0))), [1, 2, 3, 4])
  t.same(blocks(receive(transfer, ack(2))), [3, 4, 5, 6], 'block 3 was lost')
  t.same(receive(transfer, ack(2)), [], 'EDK2 repeats its ACK for each block after the lost one')
  t.same(blocks(receive(transfer, ack(6))), [7, 8, 9, 10])
  t.same(blocks(receive(transfer, ack(6))), [7, 8, 9, 10], 'block 7 was lost')
  t.same(receive(transfer, ack(6)), [], 'a flood of ACKs is not amplified')
  t.same(blocks(receive(transfer, ack(10))), [11])
  t.equal(outcome(receive(transfer, ack(11))), 'complete')
  t.end()
})

t.test('block numbers wrap after 65535', (t) => {
  const content = new Uint8Array(8 * 70_000 + 3)
  const transfer = newTransfer(content, 'blksize\x008\0')
  transfer.start()
  let effects = receive(transfer, ack(0))
  let count = 0
  while (outcome(effects) === undefined) {
    count += 1
    const [block] = blocks(effects)
    if (block !== (count & 0xffff)) {
      t.fail(`block ${block} came as number ${count}`)
      break
    }
    effects = receive(transfer, ack(count & 0xffff))
  }
  t.equal(outcome(effects), 'complete')
  t.equal(count, 70_001)
  t.end()
})

t.test('the whole file arrives even if the link drops and duplicates packets', (t) => {
  for (let seed = 1; seed <= 60; seed += 1) {
    const random = new SeededRandom(seed)
    const content = random.bytes(random.integer(0, 20_000))
    const window = random.integer(1, 6)
    const transfer = newTransfer(content, `windowsize\x00${window}\0blksize\x00512\0`)
    const received = lossyClient(transfer, random, window)
    if (toHex(received) !== toHex(content)) t.fail(`seed ${seed}`)
  }
  t.pass('60 seeds')
  t.end()
})

/**
 * Simulates an RFC 7440 client on a lossy link. The link drops a tenth of the packets in each direction, and
 * delivers a tenth of the client's packets twice.
 */
function lossyClient(transfer: Transfer, random: SeededRandom, window: number): Uint8Array {
  const received: Uint8Array[] = []
  let nowMs = 0
  let inWindow = 0
  let toClient = sentPackets(transfer.start())
  for (let round = 0; round < 20_000 && !transfer.finished; round += 1) {
    const toServer: Uint8Array[] = []
    for (const bytes of toClient) {
      if (random.chance(0.1)) continue
      const number = ((bytes[2] as number) << 8) | (bytes[3] as number)
      if (bytes[1] === 6) toServer.push(ack(0))
      else if (number === received.length + 1) {
        received.push(bytes.slice(4))
        inWindow += 1
        if (inWindow >= window || bytes.length < 516) {
          inWindow = 0
          toServer.push(ack(number))
        }
      } else {
        inWindow = 0
        toServer.push(ack(received.length))
      }
    }
    toClient = []
    for (const bytes of toServer) {
      if (random.chance(0.1)) continue
      for (let copy = random.chance(0.1) ? 2 : 1; copy > 0; copy -= 1) {
        toClient.push(...sentPackets(receive(transfer, bytes, nowMs)))
      }
    }
    if (toClient.length > 0) continue
    nowMs = Math.max(nowMs, transfer.deadlineMs)
    toClient.push(...sentPackets(transfer.step({ kind: 'tick' }, nowMs)))
  }
  return concat(received)
}

t.test('bytes that are not a TFTP message are rejected', (t) => {
  for (const bytes of [
    [],
    [0, 4, 0],
    [1, 1, 65, 0],
    [0, 7, 0, 0],
    [0, 1, 0, 0],
    [0, 1, 65, 66],
    [0, 1, ...utf8('x'.repeat(600)), 0, 111, 0],
  ]) {
    t.equal(decodeTftp(new Uint8Array(bytes)), undefined)
  }
  t.equal(readRequest('a\0OCTET\0').mode, 'octet')
  t.equal(readRequest('a\0octet\0tsize').options.size, 0, 'a truncated option is ignored')
  t.end()
})

t.test('at most 512 bytes of a message are decoded', async (t) => {
  const padding = new Uint8Array(600)
  t.equal(decodeTftp(concat([utf8('\0\x01file\0octet\0'), padding])), undefined)
  const error = concat([Uint8Array.of(0, 5, 0, 0), utf8(`${'x'.repeat(600)}\0`)])
  t.has(decodeTftp(error), { kind: 'error', message: 'x'.repeat(508) })
})
