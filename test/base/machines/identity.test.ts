import t from 'tap'
import {
  type HardwareFacts,
  isBootOf,
  isSameMachine,
  mayOwnDisk,
  type NetworkCard,
  rankCards,
} from '../../../src/base/machines/identity.ts'

const uuid = '4f1c5bd2-0f3a-4b52-9d7e-1c2b3a4d5e6f'
const uuidInDhcp = 'd25b1c4f3a0f524b9d7e1c2b3a4d5e6f'
const otherUuid = 'a0e1c2d3-1111-4222-8333-444455556666'
const sample = '03000200-0400-0500-0006-000700080009'

/** Each letter of `cards` stands for a MAC address. */
const facts = (board: string | undefined, cards: string, serial?: string): HardwareFacts => ({
  uuid: board,
  serial,
  macs: cards.split(''),
})

/** `disk`: the machine is the known one only if it brings that machine's disk. */
const cases: readonly (readonly [
  string,
  HardwareFacts,
  HardwareFacts,
  'same' | 'disk' | 'other',
])[] = [
  ['nothing has changed', facts(uuid, 'ab', 'S1'), facts(uuid, 'ab', 'S1'), 'same'],
  ['nothing has changed, without a UUID', facts(sample, 'a'), facts(sample, 'a'), 'same'],
  ['the cable is in another port', facts(sample, 'ab'), facts(sample, 'ba'), 'same'],
  ['an idle card was replaced', facts(sample, 'ab'), facts(sample, 'ac'), 'same'],
  ['a new card is the main card', facts(uuid, 'a'), facts(uuid, 'ba'), 'same'],
  ['the main card was removed', facts(uuid, 'ab'), facts(uuid, 'b'), 'same'],
  ['no card is known', facts(uuid, ''), facts(uuid, 'a'), 'same'],
  ['a new main card, without a UUID', facts(sample, 'a'), facts(sample, 'ba'), 'disk'],
  ['a new card, or a board of the same batch', facts(uuid, 'a'), facts(uuid, 'b'), 'disk'],
  ['one batch, and a shared address', facts(uuid, 'as'), facts(uuid, 'bs'), 'disk'],
  ['a new mainboard, or a moved card', facts(uuid, 'a'), facts(otherUuid, 'a'), 'disk'],
  ['a card moved to a board with a UUID', facts(sample, 'a'), facts(uuid, 'a'), 'disk'],
  ['a card moved, without UUIDs', facts(sample, 'a', 'S1'), facts(sample, 'a', 'S2'), 'disk'],
  ['nothing can be compared', facts(undefined, ''), facts(uuid, 'a'), 'disk'],
  ['nothing is the same', facts(uuid, 'a'), facts(otherUuid, 'b'), 'other'],
  ['no card is known, and the UUID differs', facts(uuid, ''), facts(otherUuid, 'a'), 'other'],
  ['placeholders are the same', facts(sample, 'a', '0123'), facts(sample, 'b', '0123'), 'other'],
  ['a shared address, without UUIDs', facts(sample, 'as'), facts(sample, 'bs'), 'other'],
  ['a borrowed dock', facts(uuid, 'ad'), facts(otherUuid, 'bd'), 'other'],
  ['one batch, with serial numbers', facts(uuid, 'a', 'S1'), facts(uuid, 'b', 'S2'), 'other'],
]

t.test('a new key needs more evidence than a disk, in either direction', async (t) => {
  for (const [name, a, b, verdict] of cases) {
    const expected = [verdict === 'same', verdict !== 'other']
    t.same([isSameMachine(a, b), mayOwnDisk(a, b)], expected, name)
    t.same([isSameMachine(b, a), mayOwnDisk(b, a)], expected, `${name}, reversed`)
  }
})

t.test('a boot belongs to a machine that has its card, and no other UUID', async (t) => {
  const machine = facts(uuid, 'ab')
  t.ok(isBootOf({ mac: 'b', uuid: uuidInDhcp }, machine))
  t.ok(isBootOf({ mac: 'b', uuid: undefined }, machine))
  t.notOk(isBootOf({ mac: 'b', uuid: otherUuid }, machine))
  t.notOk(isBootOf({ mac: 'c', uuid }, machine))
  t.notOk(isBootOf({ mac: 'c', uuid }, facts(uuid, '')))
})

t.test('cards are ranked by how surely they belong to one machine', async (t) => {
  const idle = { isUsb: false, isBootCard: false, isInUse: false }
  const cards: readonly NetworkCard[] = [
    { ...idle, mac: 'f0:00:00:00:00:01', isBootCard: true },
    { ...idle, mac: 'e2:00:00:00:00:01', isInUse: true },
    { ...idle, mac: 'd0:00:00:00:00:01' },
    { ...idle, mac: 'd0:00:00:00:00:02' },
    { ...idle, mac: '0a:94:ef:00:00:04' },
    { ...idle, mac: '00:e0:4c:68:00:01', isUsb: true, isInUse: true },
  ]
  const bmc = { ...idle, mac: 'b0:3a:f2:b6:05:9f', isUsb: true }
  t.same(
    rankCards([bmc, ...cards.toReversed()]),
    cards.map(({ mac }) => mac),
  )
})
