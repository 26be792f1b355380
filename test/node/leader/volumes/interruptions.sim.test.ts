/** A machine or a container gets in the way of an operation. */
import t from 'tap'
import { clusterLabel } from '../../../../src/base/units/container-spec.ts'
import { startWithOneVoter } from '../../../sim/helpers/cluster-helpers.ts'
import { request, startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import {
  begin,
  deployWriter,
  isolate,
  operationOf,
  setOf,
  settled,
  startWriter,
  until,
  untilCopied,
  untilLost,
  untilPhase,
  untilWritten,
  writerFile,
} from '../../../sim/helpers/volume-helpers.ts'
import { byPolicy, copies, failover } from './fixture.ts'

t.setTimeout(300_000)

/** The owner is not the only voter. */
async function startCopied(rules: string) {
  const cluster = await startWithOneVoter(2)
  const owner = await startWriter(cluster, `${rules}\nPrefer=disk=hdd`)
  return { cluster, owner, standby: (await untilCopied(cluster))[0]! }
}

async function loseWhileInstalling(rules: string) {
  const { cluster, owner, standby } = await startCopied(rules)
  let isHalfDone = false
  owner.engine.volumeTools.onStep = (step) => {
    isHalfDone ||= step === 'install volume'
  }
  const installation = await begin(cluster, { kind: 'pool', volume: 'data' })
  await until(cluster, 'the old volume has left the engine', () => isHalfDone)
  owner.losePower()
  await untilLost(cluster, owner)
  return { cluster, owner, standby, installation }
}

t.test('an installation on a lost machine does not block the failover', async (t) => {
  const { cluster, owner, standby, installation } = await loseWhileInstalling(byPolicy)
  t.equal((await untilWritten(cluster)).name, standby.name)
  t.match(await untilPhase(cluster, installation), { error: { message: /m2 is lost/ } })
  owner.restorePower()
  await untilCopied(cluster)
  await until(cluster, 'both trees are set aside', () => owner.engine.volumes.aside.size === 2)
})

t.test('the installation goes on if its machine is back before the failover ends', async (t) => {
  const { cluster, owner, standby, installation } = await loseWhileInstalling(copies)
  standby.engine.volumeTools.stepMsMax = 60_000
  const attempt = await begin(cluster, { ...failover, isOwnerOff: true })
  owner.restorePower()
  t.match(await untilPhase(cluster, attempt), { error: { message: 'm2 is back' } })
  t.equal((await untilWritten(cluster)).name, owner.name)
  t.equal(setOf(cluster)?.tree, installation.id)
})

t.test('a failover from a broken pool waits for the stop, even if the owner is lost', async (t) => {
  const { cluster, owner, standby } = await startCopied(copies)
  owner.engine.volumes.isPoolReadOnly = true
  await until(cluster, 'the condition is stored', () =>
    cluster.records.machines.values.some(({ conditions }) => conditions !== undefined),
  )
  isolate(cluster, owner)
  const operation = await begin(cluster, failover)
  await untilLost(cluster, owner)
  await cluster.runFor(20_000)
  t.equal(operationOf(cluster, operation)?.phase, 'stopping')
  cluster.network.healAll()
  t.equal((await untilWritten(cluster)).name, standby.name)
})

t.test('a writer that becomes a reader counts until its old container is gone', async (t) => {
  const { cluster, owner } = await startCopied(byPolicy)
  await startUnit(cluster, 'guest.service', writerFile())
  await until(cluster, 'both run', () => owner.engine.running.length === 2)
  await cluster.runFor(2000)
  isolate(cluster, owner)
  const file = unitFile('', { flags: '-v data:/data:ro' })
  await request(cluster, 'PUT', '/v1/units/guest.service', { file, replace: true })
  await cluster.runFor(5000)
  await t.rejects(begin(cluster, failover), /guest.service has no fencing/)
  cluster.network.healAll()
  await until(cluster, 'it only reads', () => setOf(cluster)?.unfenced === undefined)
})

t.test('a move into the pool outlasts the container of a cancelled start', async (t) => {
  const cluster = await startWithOneVoter(2)
  const { engine } = await startWriter(cluster)
  const { image, labels } = engine.running[0]!
  const Labels = { [clusterLabel]: labels[clusterLabel]! }
  const spec = { Image: image, Labels, HostConfig: { Binds: ['data:/data'] } }
  const id = await settled(cluster, engine.create('late', spec))
  await deployWriter(cluster, copies)
  const operation = await until(
    cluster,
    'it begins',
    () => cluster.records.volumeOperations.values[0],
  )
  await untilPhase(cluster, operation, 'copying')
  await cluster.runFor(1000)
  engine.removeContainer(id)
  t.match(await untilPhase(cluster, operation, 'starting'), { phase: 'starting', error: undefined })
})
