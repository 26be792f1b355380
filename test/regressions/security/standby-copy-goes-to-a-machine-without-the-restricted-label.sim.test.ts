/**
 * The bug: only the units that should run decided which machines could get a volume's data. So a worker without the
 * restricted label got a copy while no such unit existed, and a standby that lost its label went on copying.
 */
import t from 'tap'
import { volumeSets } from '../../../src/core/records/keyspace.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { request, setMetadata, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import {
  begin,
  ownerOf,
  setDrain,
  setOf,
  startVolumeCluster,
  startWriter,
  storeContextOf,
  settled,
  until,
  untilCopied,
} from '../../sim/helpers/volume-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'

const copies = 'VolumeCopyInterval=1s'
const secureOnly = 'MachineMetadata=restricted.zone=secure'

/** Two machines are secure. The worker is not, and neither is the third voter. */
async function startSecureWriter(rules: string) {
  const cluster = await startVolumeCluster(4, 1)
  const secure = cluster.machines.slice(0, 2)
  const others = cluster.machines.slice(2)
  for (const each of secure) await setMetadata(cluster, each, { 'restricted.zone': 'secure' })
  for (const each of others) await setMetadata(cluster, each, { 'restricted.zone': 'dmz' })
  const owner = await startWriter(cluster, rules)
  return { cluster, owner, second: secure.find((each) => each !== owner)!, others }
}

const drain = (cluster: SimulatedCluster, { id }: SimulatedMachine) =>
  settled(cluster, setDrain(storeContextOf(cluster), id, { sinceMs: 0, volumes: 'all' }))

const destroy = (cluster: SimulatedCluster) => request(cluster, 'DELETE', '/v1/units/db.service')

const hasData = ({ engine: { volumes } }: SimulatedMachine): boolean =>
  volumes.snapshots.size + volumes.trees.size > 0

const withoutUnit = {
  'is destroyed': destroy,
  'is stopped': (cluster: SimulatedCluster) =>
    request(cluster, 'PUT', '/v1/units/db.service', { desired: 'inactive' }),
  'is destroyed before another unit of the volume': async (cluster: SimulatedCluster) => {
    await startUnit(cluster, 'reader.service', unitFile(copies, { flags: '-v data:/data' }))
    await destroy(cluster)
  },
}

for (const [what, remove] of Object.entries(withoutUnit)) {
  t.test(`a set lacks a standby if its unit ${what}, and no other machine is secure`, async (t) => {
    const { cluster, second, others } = await startSecureWriter(`${copies}\n${secureOnly}`)
    await untilCopied(cluster)
    await remove(cluster)
    await drain(cluster, second)
    await cluster.runFor(5000)
    t.notOk(others.some(hasData))
    t.match(setOf(cluster)?.shortage, /./)
  })
}

for (const rule of [secureOnly, 'ExcludeMetadata=restricted.zone=dmz']) {
  t.test(`a standby that no longer meets ${rule} gives up its copy`, async (t) => {
    const { cluster, second, others } = await startSecureWriter(`${copies}\n${rule}`)
    await untilCopied(cluster)
    await setMetadata(cluster, second, { 'restricted.zone': 'dmz' })
    await cluster.runFor(8000)
    t.notOk([second, ...others].some(hasData))
    t.match(setOf(cluster)?.shortage, /restricted\.zone/)
  })
}

t.test(
  'a standby that has not joined a restored cluster yet does not break the rule',
  async (t) => {
    const { cluster } = await startSecureWriter(`${copies}\nVolumeCopies=3\n${secureOnly}`)
    const set = await until(cluster, 'it lacks a standby', () => {
      const found = setOf(cluster)
      return found?.shortage !== undefined && found
    })
    const unknown = 'f'.repeat(32)
    const restored = { ...set, standbys: [...set.standbys, unknown] }
    const then = [volumeSets.put(restored, set.id)]
    const { store } = storeContextOf(cluster)
    await settled(cluster, store.transact({ compare: [], then, otherwise: [] }))
    await cluster.runFor(3000)
    t.ok(setOf(cluster)?.standbys.includes(unknown))
  },
)

t.test('a volume without copies and units moves only to a secure machine', async (t) => {
  const { cluster, second, others } = await startSecureWriter(secureOnly)
  await destroy(cluster)
  const move = { kind: 'move', volume: 'data' } as const
  await t.rejects(begin(cluster, { ...move, to: others[1]!.id }), { code: 'JGD_VOLUME_TIED' })
  await begin(cluster, move)
  t.ok(await until(cluster, 'it has moved', () => ownerOf(cluster) === second))
})

t.test('the rule ends when its unit no longer has it', async (t) => {
  const { cluster } = await startSecureWriter(`${copies}\n${secureOnly}`)
  await startWriter(cluster, `${copies}\nVolumeCopies=4`)
  await until(cluster, 'the policy has changed', () => setOf(cluster)?.policy.copies === 4)
  t.equal((await untilCopied(cluster)).length, 3)
})
