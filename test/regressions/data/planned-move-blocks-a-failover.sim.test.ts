/** The bug: a move kept its room on a standby, so a failover to that standby was refused until the move had ended. */
import t from 'tap'
import { startWithOneVoter } from '../../sim/helpers/cluster-helpers.ts'
import { destroyUnit, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(300_000)

/** A machine has room for one such unit. */
const large = 'Memory=1400m'

for (const phase of ['preparing', 'copying'] as const)
  await t.test(`a failover takes the room of a move that is ${phase}`, async (t) => {
    const cluster = await startWithOneVoter(3)
    const owner = await volumes.startWriter(
      cluster,
      `${large}\nVolumeFailoverAfter=2s\nPrefer=disk=hdd`,
    )
    const standby = (await volumes.untilCopied(cluster))[0]!
    const source = cluster.machines.find((each) => each !== owner && each !== standby)!
    await startUnit(cluster, 'filler.service', unitFile(`${large}\nMachineID=${standby.id}`))
    await startUnit(cluster, 'wiki.service', volumes.writerFile(large, ['wiki']))
    await volumes.untilWritten(cluster, 'wiki')
    await destroyUnit(cluster, 'filler.service')
    await cluster.runFor(15_000)
    const tools = source.engine.volumeTools
    if (phase === 'preparing') tools.measureMs = 25_000
    else tools.stepMsMax = 20_000
    const move = await volumes.begin(cluster, { kind: 'move', volume: 'wiki', to: standby.id })
    await volumes.untilPhase(cluster, move, phase)

    owner.losePower()
    t.equal((await volumes.untilWritten(cluster)).name, standby.name)
    const ended = await volumes.untilPhase(cluster, move)
    t.match(ended, { phase: 'failed', error: { code: 'JGD_VOLUME_TIED' } })
    t.equal(ended.stoppedMs === undefined, phase === 'preparing', 'it stops no unit in vain')
    t.equal((await volumes.untilWritten(cluster, 'wiki')).name, source.name)
  })
