/**
 * More behaviour that users of CoreOS fleet expect: admission, shutdowns, changed metadata, network partitions, and
 * failures of engines, images and disks. Simulated clusters, as in test/node/leader/placement/fleet.sim.test.ts.
 */
import t from 'tap'
import { isJangadaError } from '../../../../src/base/errors.ts'
import { joinWithToken } from '../../../../src/node/enrol/join.ts'
import { SimulatedClock } from '../../../sim/ports/clock.ts'
import { simulatedCrypto } from '../../../sim/ports/crypto.ts'
import { seededEntropy } from '../../../sim/ports/entropy.ts'
import {
  startCluster,
  putKey,
  timeoutMs,
  eventMessages,
  write,
} from '../../../sim/helpers/cluster-helpers.ts'
import {
  nonLeaders,
  setMetadata,
  machinesRunning,
  unitRows,
  runningContainers,
  waitUntilUnitsRunExactlyOnce,
  startUnit,
  submitUnit,
  request,
  unitFile,
  unitsOn,
  explainPlacement,
} from '../../../sim/helpers/unit-helpers.ts'
import { simulatedHttps } from '../../../sim/ports/network/pinned-https.ts'

const plainUnit = unitFile('')
const unitNames = (name: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${name}-${at + 1}.service`)

t.test(
  'a new machine with the id of a running machine is refused, and the error names that machine',
  async (t) => {
    const cluster = await startCluster(3)
    const [, original, contactMachine] = cluster.machines
    const { token } = await request<{ token: string }>(cluster, 'POST', '/v1/tokens', {
      role: 'machine',
    })
    const crypto = simulatedCrypto(cluster.random.fork())
    const clock = new SimulatedClock(cluster.time, cluster.random.fork())
    const entropy = seededEntropy(cluster.random.fork())
    const https = simulatedHttps({
      host: '10.0.0.99',
      isAlive: () => true,
      clock,
      network: cluster.network,
      serverAt: (host) => cluster.machines.find((each) => each.host === host)?.process?.server,
    })
    let outcome = ''
    const deps = { https, crypto, clock, entropy }
    void joinWithToken(deps, token, {
      addresses: [{ host: contactMachine!.host, port: 7381 }],
      key: await crypto.generateKey(),
      facts: { ...original!.facts(), name: 'twin', address: '10.0.0.99' },
    }).then(
      () => (outcome = 'admitted'),
      (error: unknown) => {
        outcome = isJangadaError(error) ? `${error.code} ${error.message}` : String(error)
      },
    )
    t.ok(await cluster.runUntil(() => outcome !== '', timeoutMs))
    t.match(
      outcome,
      /^JGD_MACHINE_LIVE the id 51710{27}2 belongs to m2 \(10\.0\.0\.2\), which is ready/,
    )
    await cluster.runFor(3000)
    t.equal(cluster.records.machines.values.length, 3)
    t.same(await eventMessages(cluster, 'machine.lost'), [])
  },
)

t.test(
  'an agent shuts down even when it has no leader and a unit is waiting to restart',
  async (t) => {
    const cluster = await startCluster(3)
    const [machine] = nonLeaders(cluster)
    const slowRestart = {
      service: 'Restart=always\nRestartSec=10',
      command: 'sh -c "sleep 1;exit 1"',
    }
    await startUnit(cluster, 'fails.service', unitFile(`MachineID=${machine!.id}`, slowRestart))
    await startUnit(cluster, 'stays.service', unitFile(`MachineID=${machine!.id}`))
    await waitUntilUnitsRunExactlyOnce(cluster, 'stays.service')
    const hasFailed = (): boolean => machine!.engine.all.some(({ state }) => state === 'exited')
    t.ok(await cluster.runUntil(hasFailed, timeoutMs))
    const others = cluster.machines.filter((each) => each !== machine).map(({ host }) => host)
    cluster.network.partition([machine!.host], others)
    await cluster.runFor(5000)
    const before = runningContainers([machine!])
    let isStopped = false
    void machine!.stop().then(() => (isStopped = true))
    t.ok(await cluster.runUntil(() => isStopped, 10_000), 'the agent stops without a leader')
    const { starts } = machine!.engine
    await cluster.runFor(15_000)
    t.equal(machine!.engine.starts, starts, 'it starts no container afterwards')
    t.same(runningContainers([machine!]), before, 'running containers are not stopped')
    cluster.network.healAll()
    machine!.startIfStopped()
    t.ok(
      await cluster.runUntil(() => machine!.engine.starts > starts, timeoutMs),
      'the restarted agent starts the unit',
    )
    t.ok(before.every((each) => runningContainers([machine!]).includes(each)))
  },
)

t.test(
  'Spread balances instances over zones, and a conflict or a shared port keeps instances apart',
  async (t) => {
    const cluster = await startCluster(3)
    for (const [at, machine] of cluster.machines.entries()) {
      await setMetadata(cluster, machine, { zone: at === 0 ? 'a' : 'b' })
    }
    await submitUnit(cluster, 'wide@.service', unitFile('Spread=zone'))
    const spreadUnits = [1, 2, 3, 4].map((number) => `wide@${number}.service`)
    for (const name of spreadUnits) await startUnit(cluster, name)
    await waitUntilUnitsRunExactlyOnce(cluster, ...spreadUnits)
    const inZoneA = spreadUnits.filter((name) => machinesRunning(cluster, name)[0] === 'm1')
    t.equal(inZoneA.length, 2, 'two in each zone, although zone b has two machines')

    await submitUnit(cluster, 'single@.service', unitFile('Conflicts=single@*.service'))
    const port = { flags: '--publish 8080:80' }
    await submitUnit(cluster, 'port@.service', unitFile('', port))
    for (const kind of ['single', 'port']) {
      const names = [1, 2, 3, 4].map((number) => `${kind}@${number}.service`)
      for (const name of names) await startUnit(cluster, name)
      const machinesOfUnits = (): string[] =>
        names.flatMap((name) => machinesRunning(cluster, name))
      t.ok(await cluster.runUntil(() => machinesOfUnits().length === 3, timeoutMs))
      await cluster.runFor(3000)
      t.same(machinesOfUnits().toSorted(), ['m1', 'm2', 'm3'], kind)
      const [unplaced] = names.filter((name) => machinesRunning(cluster, name).length === 0)
      const { machines } = await explainPlacement(cluster, unplaced!)
      for (const { reason } of machines) t.match(reason, kind === 'port' ? /8080/ : /single@/)
    }
  },
)

t.test('removing metadata moves or stops only the units that require it', async (t) => {
  const cluster = await startCluster(3)
  const [first, second] = cluster.machines
  await setMetadata(cluster, first!, { disk: 'nvme' })
  await startUnit(cluster, 'fast.service', unitFile('MachineMetadata=disk=nvme'))
  await startUnit(cluster, 'aide.service', unitFile('MachineOf=fast.service'))
  const others = unitNames('job', 3)
  for (const name of others) await startUnit(cluster, name, plainUnit)
  await waitUntilUnitsRunExactlyOnce(cluster, 'fast.service', 'aide.service', ...others)
  t.same(machinesRunning(cluster, 'fast.service'), ['m1'])
  const before = runningContainers(cluster.machines).filter((each) => each.startsWith('job'))
  await setMetadata(cluster, second!, { disk: 'nvme' })
  await setMetadata(cluster, first!, { disk: 'hdd' })
  const isMoved = (): boolean =>
    ['fast.service', 'aide.service'].every((name) => machinesRunning(cluster, name).join() === 'm2')
  t.ok(await cluster.runUntil(isMoved, timeoutMs), 'both units move together')
  await setMetadata(cluster, second!, { disk: null })
  const isGone = (): boolean => machinesRunning(cluster, 'fast.service').length === 0
  t.ok(await cluster.runUntil(isGone, timeoutMs), 'it stops when no machine has the metadata')
  await setMetadata(cluster, first!, { disk: 'nvme' })
  await waitUntilUnitsRunExactlyOnce(cluster, 'fast.service', 'aide.service')
  t.same(
    runningContainers(cluster.machines).filter((each) => each.startsWith('job')),
    before,
  )
})

t.test(
  'units of a partitioned machine are replaced, and their old copies stop when the partition heals',
  async (t) => {
    const cluster = await startCluster(5)
    const names = unitNames('job', 10)
    for (const name of names) await startUnit(cluster, name, plainUnit)
    await waitUntilUnitsRunExactlyOnce(cluster, ...names)
    for (const cutLeader of [false, true]) {
      const machine = cutLeader ? cluster.leader!.machine : nonLeaders(cluster)[0]!
      const others = cluster.machines.filter((each) => each !== machine)
      const movedUnits = unitsOn(machine)
      t.ok(movedUnits.length > 0)
      const untouched = runningContainers(others)
      cluster.network.partition(
        [machine.host],
        others.map(({ host }) => host),
      )
      const isReplaced = (): boolean =>
        movedUnits.every((name) => machinesRunning(cluster, name).length === 2)
      t.ok(await cluster.runUntil(isReplaced, timeoutMs), 'both copies run during the partition')
      const duringPartition = runningContainers(others)
      t.same(
        untouched.filter((each) => !duringPartition.includes(each)),
        [],
      )
      cluster.network.healAll()
      await waitUntilUnitsRunExactlyOnce(cluster, ...names)
      await cluster.runFor(5000)
      t.same(runningContainers(others), duringPartition, 'the replacements keep running')
      t.same(unitsOn(machine), [])
      // New units are started for the next round, because existing units do not move back by themselves.
      for (const name of unitNames(`more-${String(cutLeader)}`, 10)) {
        await startUnit(cluster, name, plainUnit)
        await waitUntilUnitsRunExactlyOnce(cluster, name)
      }
    }
  },
)

t.test('containers keep running while agents and engines crash repeatedly', async (t) => {
  const cluster = await startCluster(3)
  const names = unitNames('job', 12)
  for (const name of names) await startUnit(cluster, name, plainUnit)
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  const [machine] = nonLeaders(cluster)
  const before = runningContainers(cluster.machines)
  for (let round = 1; round <= 20; round += 1) {
    // New units are submitted, so that every agent has work to do when it starts.
    await submitUnit(cluster, `other-${round}.service`, plainUnit)
    machine!.crash()
    if (round % 4 === 0) machine!.engine.crash()
    await cluster.runFor(100 + 40 * round)
    machine!.engine.restart()
    machine!.startIfStopped()
    await cluster.runFor(50 * round)
  }
  await cluster.runFor(10_000)
  t.same(runningContainers(cluster.machines), before)
  t.same(await eventMessages(cluster, 'machine.lost'), [])
})

t.test(
  'a unit with a missing image shows the reason, delays no other unit, and starts when the image exists',
  async (t) => {
    const cluster = await startCluster(3)
    await startUnit(cluster, 'late.service', unitFile('', { image: 'late:1' }))
    const names = unitNames('job', 6)
    for (const name of names) await startUnit(cluster, name, plainUnit)
    await waitUntilUnitsRunExactlyOnce(cluster, ...names)
    const before = runningContainers(cluster.machines)
    await cluster.runFor(60_000)
    // The agent may be in the middle of another attempt.
    const isTrying = async () =>
      ['start', 'pulling'].includes((await unitRows(cluster, 'late.service'))[0]?.sub ?? '')
    for (let step = 0; step < 40 && (await isTrying()); step += 1) await cluster.runFor(250)
    const [row] = await unitRows(cluster, 'late.service')
    t.match(row?.message, /late:1 cannot be pulled/)
    t.match(
      (await explainPlacement(cluster, 'late.service')).machines.map(({ reason }) => reason).join(),
      /late:1/,
    )
    t.same(runningContainers(cluster.machines), before)
    for (const { engine } of cluster.machines) engine.publish('late:1')
    t.ok(
      await cluster.runUntil(() => machinesRunning(cluster, 'late.service').length === 1, 700_000),
    )
    t.same(
      runningContainers(cluster.machines).filter((each) => each.startsWith('job')),
      before,
    )
  },
)

t.test(
  'a machine with a full disk keeps its containers, and recovers when there is free space',
  async (t) => {
    const cluster = await startCluster(3)
    const names = unitNames('job', 6)
    for (const name of names) await startUnit(cluster, name, plainUnit)
    await waitUntilUnitsRunExactlyOnce(cluster, ...names)
    const [machine] = nonLeaders(cluster)
    const ownContainers = runningContainers([machine!])
    t.ok(ownContainers.length > 0)
    machine!.disk.capacityBytes = 0
    const hasRestarted = (): boolean => machine!.starts > 1
    for (let round = 1; round <= 40 && !hasRestarted(); round += 1) {
      await write(cluster, putKey('users/grows', 'x'.repeat(30_000 + round)))
      await cluster.runFor(500)
    }
    await cluster.runFor(30_000)
    t.ok(hasRestarted(), 'the process has ended and restarted')
    t.same(runningContainers([machine!]), ownContainers, 'its containers keep running')
    machine!.disk.capacityBytes = Infinity
    const hasRecovered = (): boolean => {
      const record = cluster.records.machines.values.find(({ id }) => id === machine!.id)
      return record?.status === 'ready' && machine!.process?.server !== undefined
    }
    t.ok(await cluster.runUntil(hasRecovered, timeoutMs))
    await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  },
)
