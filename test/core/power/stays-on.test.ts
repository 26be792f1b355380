import t from 'tap'
import { type PowerFacts, whyNotWakeable, whyStaysOn } from '../../../src/core/power/stays-on.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'

const machine = (address: string, changes: Partial<MachineRecord> = {}): MachineRecord =>
  ({
    id: address,
    name: 'n1',
    address,
    metadata: {},
    status: 'ready',
    durable: true,
    roleCeiling: 'voter',
    ...changes,
  }) as MachineRecord
const own = machine('10.0.1.1')
const power = { state: 'off', cause: 'idle', sinceMs: 1 } as const

t.test('an empty machine stays on if the cluster needs it, or if it would lose data', async (t) => {
  const why = (facts: Partial<PowerFacts>, changes: Partial<MachineRecord> = {}) =>
    whyStaysOn({
      machine: { ...own, ...changes },
      upgrades: [],
      isMember: false,
      needsApproval: false,
      unit: undefined,
      volume: undefined,
      usedVolume: undefined,
      ...facts,
    })
  t.equal(why({}), undefined)
  t.match(why({ unit: 'web.service' }), 'web.service is placed there')
  t.match(why({ isMember: true }), 'member')
  t.match(why({ needsApproval: true }), 'must admit it')
  t.match(why({}, { metadata: { 'power-off': 'never' } }), 'label')
  t.match(why({}, { drain: { sinceMs: 1 } }), 'drained')
  const withCondition = (type: string, status: boolean) =>
    why({}, { conditions: [{ type, status, reason: '', message: '', sinceMs: 1 }] })
  t.match(withCondition('EngineReady', false), 'engine is down')
  t.match(withCondition('ReadonlyFilesystem', true), 'read-only')
  t.equal(withCondition('DiskPressure', true), undefined)
  const deletedPool = { type: 'PoolUnwritable', status: true, reason: 'FileDeleted', message: '' }
  t.match(why({}, { conditions: [{ ...deletedPool, sinceMs: 1 }] }), 'pool')
  t.equal(why({ volume: 'data' }), undefined, 'an unused volume on a disk survives a power-off')
  t.match(why({ volume: 'data' }, { durable: false }), 'data would be deleted')
  t.match(why({ volume: 'data', usedVolume: 'data' }), 'uses its volume data')
  t.match(why({ copiedVolume: 'data' }), 'has a copy of volume data')
  const missed = { state: 'done' as const, absent: [own.id], isUpgraded: false }
  t.match(why({ upgrades: [{ ...missed, state: 'running', absent: [] }] }), 'upgrade')
  t.match(why({ upgrades: [missed] }), 'upgrade')
  t.equal(why({ upgrades: [{ ...missed, isUpgraded: true }] }), undefined)
  t.match(why({ upgrades: [{ ...missed, absent: [] }, missed] }), 'upgrade')
})

t.test('the last Wake-on-LAN sender and the last boot node of a link stay on', async (t) => {
  const report = { subnets: ['10.0.1.0/24', '10.0.2.0/24'], problem: '' }
  const why = (others: readonly MachineRecord[], changes: Partial<MachineRecord> = {}) =>
    whyNotWakeable({ ...own, ...changes }, [own, ...others], report)
  const neighbour = machine('10.0.1.2')
  t.equal(why([neighbour]), undefined)
  t.match(why([machine('10.0.9.2')]), 'no other machine on 10.0.1.0/24')
  t.match(why([{ ...neighbour, status: 'lost' }]), 'no other machine')
  t.match(
    why([{ ...neighbour, power }]),
    'no other machine',
    'a neighbour that is shutting down does not count as a sender',
  )
  const sleeper = machine('10.0.2.7', { status: 'lost', power })
  t.match(why([neighbour, sleeper]), 'no other machine on 10.0.2.0/24')

  const bootNode = { bootAddresses: ['10.0.2.1'] }
  const second = { ...neighbour, bootAddresses: ['10.0.2.2'] }
  t.match(why([neighbour], bootNode), 'last boot node on 10.0.2.0/24')
  t.equal(why([second, sleeper], bootNode), undefined)
  t.match(why([{ ...second, roleCeiling: 'worker' }], bootNode), 'last boot node')
  t.match(why([neighbour], { rootImage: 'a' }), 'no other machine serves network boot')
  t.equal(why([neighbour], { rootImage: 'a', hasBootSlot: true }), undefined)
})
