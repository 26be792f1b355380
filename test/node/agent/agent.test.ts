/** The agent runs the units that are placed on its machine. */
import t from 'tap'
import { runs } from '../../support/unit-state.ts'
import { reportedUnits } from './helpers.ts'
import type { ContainerSpec } from '../../../src/base/units/container-spec.ts'
import { machineId } from '../../../src/base/ids.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import { AgentFixture, cluster, ownId, sleepUnitLines } from './fixture.ts'

t.test('the agent adds no delay to the time that the engine needs to start a unit', async (t) => {
  const fixture = new AgentFixture()
  fixture.agent.start()
  await fixture.time.runFor(2_000)
  fixture.place(
    'web.service',
    [
      'ExecStart=/usr/bin/docker run -e COLOUR=blue --label tier=front busybox:jangada sleep 100000',
      'ExecStop=/usr/bin/docker stop -t 3 web',
    ].map((line) => line.replace('docker run', 'docker run --name web')),
  )
  const tookMs = await fixture.until(
    'its container runs',
    () => fixture.engine.running.length === 1,
  )
  t.ok(tookMs <= 265, `only the engine's create and start take time: ${tookMs} ms`)
  await fixture.untilState('web.service', 'active/running')
  const [container] = fixture.engine.running
  const generation = fixture.state('web.service')?.generation
  t.match(container, {
    name: /^web\.\w+$/,
    labels: {
      tier: 'front',
      'jangada.cluster': cluster,
      'jangada.unit': 'web.service',
      'jangada.generation': String(generation),
      'jangada.hash': 'hash-1',
      'jangada.stop-signal': '',
      'jangada.stop-grace-ms': '3000',
    },
  })
  const { items } = await fixture.store.range(keyspace.placements.range, 'local')
  t.equal(generation, items[0]?.createRevision)
  t.same(reportedUnits(fixture), ['web.service'])
})

t.test(
  '--link and --volumes-from wait for the other container, and use its real name',
  async (t) => {
    const fixture = new AgentFixture()
    const links: string[] = []
    const volumeSources: string[] = []
    const { engine } = fixture
    fixture.containers = new Proxy(engine, {
      get: (target, name) => {
        if (name === 'create') {
          return (containerName: string, spec: ContainerSpec) => {
            const { Links, VolumesFrom } = spec.HostConfig ?? {}
            links.push(...(Links ?? []))
            volumeSources.push(...(VolumesFrom ?? []))
            return target.create(containerName, spec)
          }
        }
        const value: unknown = Reflect.get(target, name)
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
    const run = (flags: string): string[] => [
      `ExecStart=/usr/bin/docker run ${flags} busybox:jangada sleep 100000`,
    ]
    fixture.place('web.service', run('--link db:mysql --link db'))
    fixture.place('backup.service', run('--volumes-from db:ro --volumes-from db'))
    await fixture.restartAgent()
    await fixture.untilState('backup.service', 'activating/waiting')
    await fixture.untilState('web.service', 'activating/waiting')
    fixture.place('store.service', run('--name db'))
    await fixture.untilState('web.service', 'active/running')
    await fixture.untilState('backup.service', 'active/running')
    const name = fixture.engine.running.find((each) => each.name.startsWith('store.'))?.name
    t.same(links, [`${name}:mysql`, `${name}:db`])
    t.same(volumeSources, [`${name}:ro`, name])
  },
)

t.test('a container gets its unit, generation and machine as environment variables', async (t) => {
  const fixture = new AgentFixture()
  const specs: unknown[] = []
  const { engine } = fixture
  fixture.containers = new Proxy(engine, {
    get: (target, name) => {
      if (name === 'create') {
        return (containerName: string, spec: { Env: string[] }) => {
          specs.push(spec.Env)
          return target.create(containerName, spec as never)
        }
      }
      const value: unknown = Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
  fixture.files.set('/etc/web.env', 'COLOUR=blue\nJANGADA_UNIT=another\n')
  fixture.place('web.service', [
    'EnvironmentFile=/etc/web.env',
    'ExecStart=/usr/bin/docker run -e COLOUR -e JANGADA_UNIT busybox:jangada sleep 100000',
  ])
  await fixture.restartAgent()
  await fixture.untilState('web.service', 'active/running')
  const generation = fixture.state('web.service')?.generation
  t.same(specs, [
    [
      'COLOUR=blue',
      'JANGADA_UNIT=web.service',
      `JANGADA_GENERATION=${generation}`,
      `JANGADA_MACHINE=${ownId}`,
    ],
  ])
})

t.test('an agent restart leaves healthy containers alone', async (t) => {
  const fixture = new AgentFixture()
  for (const name of ['a.service', 'b.service', 'c.service']) fixture.place(name, sleepUnitLines)
  fixture.agent.start()
  await fixture.until('three run', () => fixture.engine.running.length === 3)
  const containerIds = fixture.engine.running.map(({ id }) => id)
  for (let restart = 0; restart < 3; restart += 1) {
    await fixture.restartAgent()
    await fixture.untilState('c.service', 'active/running')
    await fixture.time.runFor(15_000)
  }
  t.same(
    fixture.engine.running.map(({ id }) => id),
    containerIds,
  )
  t.equal(fixture.engine.starts, 3)
})

t.test('an agent that is killed during a start leaves no second container', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', sleepUnitLines)
  for (let delayMs = 0; delayMs < 300; delayMs += 7) {
    await fixture.restartAgent()
    await fixture.time.runFor(delayMs)
  }
  await fixture.untilState('web.service', 'active/running')
  await fixture.time.runFor(15_000)
  t.equal(fixture.engine.all.length, 1)
})

t.test('nothing starts or stops before a linearizable read of the placements', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('old.service', [...sleepUnitLines, 'TimeoutStopSec=1'])
  fixture.agent.start()
  await fixture.untilState('old.service', 'active/running')
  await fixture.agent.stop()
  fixture.unplace('old.service')
  fixture.place('new.service', sleepUnitLines)
  fixture.store.leadership = { ...fixture.store.leadership, hasQuorum: false }
  await fixture.restartAgent()
  await fixture.time.runFor(30_000)
  t.equal(fixture.engine.running.length, 1)
  t.equal(fixture.engine.starts, 1)
  t.same(fixture.agent.unitStates(), [])
  fixture.store.leadership = { ...fixture.store.leadership, hasQuorum: true }
  await fixture.untilState('new.service', 'active/running')
  await fixture.until('the old container is gone', () => fixture.engine.all.length === 1)
})

t.test('a removed unit is stopped with its own grace period, and reported as gone', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', [...sleepUnitLines, 'TimeoutStopSec=2'])
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  fixture.unplace('web.service')
  await fixture.untilState('web.service', 'deactivating/stop')
  const tookMs = await fixture.until('it is gone', () => fixture.engine.all.length === 0)
  t.ok(tookMs >= 2_000 && tookMs < 2_200, `PID 1 ignored SIGTERM for ${tookMs} ms`)
  await fixture.until('its state is gone', () => fixture.state('web.service') === undefined)
  const isReportedGone = (): boolean => fixture.reports.some(({ kind }) => kind === 'gone')
  await fixture.until('the leader gets the report', isReportedGone)
})

t.test(
  'while the engine is down, unit states are unknown; afterwards they are correct again',
  async (t) => {
    const fixture = new AgentFixture()
    fixture.place('web.service', [...sleepUnitLines, 'Restart=always'])
    fixture.place('api.service', sleepUnitLines)
    fixture.agent.start()
    await fixture.untilState('web.service', 'active/running')
    await fixture.untilState('api.service', 'active/running')
    const [web] = fixture.engine.running.filter(({ name }) => name.includes('web'))
    fixture.engine.crash()
    await fixture.untilState('web.service', 'unknown/unknown')
    // The engine reports no event for this exit.
    fixture.engine.killContainer(web?.id ?? '')
    await fixture.time.runFor(10_000)
    t.equal(fixture.stateText('api.service'), 'unknown/unknown')
    fixture.engine.restart()
    await fixture.untilState('api.service', 'active/running')
    await fixture.untilState('web.service', 'active/running')
    t.equal(fixture.state('web.service')?.restarts, 1)
    t.equal(fixture.engine.starts, 3)
  },
)

for (const agent of ['the same agent', 'a new agent']) {
  t.test(
    `without live-restore, an engine restart stops the containers; ${agent} starts them again`,
    async (t) => {
      const fixture = new AgentFixture({ liveRestore: false })
      const run = (program: string): string[] => [
        'Restart=no',
        `ExecStart=/usr/bin/docker run busybox:jangada ${program}`,
      ]
      fixture.place('web.service', run('sleep 100000'))
      fixture.place('job.service', run('true'))
      fixture.agent.start()
      await fixture.untilState('web.service', 'active/running')
      await fixture.untilState('job.service', 'inactive/dead')
      for (const unit of ['web.service', 'job.service']) {
        fixture.store.put(keyspace.states.put(fixture.state(unit)!, ownId, unit))
      }
      fixture.engine.shutDown()
      await fixture.time.runFor(20_000)
      if (agent === 'a new agent') await fixture.restartAgent()
      fixture.engine.restart()
      await fixture.until('it runs again', () => fixture.engine.running.length === 1)
      await fixture.time.runFor(20_000)
      t.equal(fixture.stateText('web.service'), 'active/running')
      t.match(fixture.state('job.service'), {
        run: runs.completed,
        message: 'exit code 0',
        final: true,
      })
      t.equal(fixture.engine.starts, 3, 'the job does not run again')
    },
  )
}

t.test('a container that is killed runs again within RestartSec', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', [...sleepUnitLines, 'Restart=always'])
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  await fixture.time.runFor(60_000)
  fixture.engine.killContainer(fixture.engine.running[0]?.id ?? '')
  const tookMs = await fixture.until('it runs again', () => fixture.engine.running.length === 1)
  t.ok(tookMs < 450, `${tookMs} ms`)
  await fixture.until('it is counted', () => fixture.state('web.service')?.restarts === 1)
})

t.test('a changed unit replaces its old container', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', [...sleepUnitLines, 'TimeoutStopSec=1'])
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  const [old] = fixture.engine.running
  fixture.place('web.service', sleepUnitLines, { hash: 'hash-2' })
  await fixture.until('the new one runs', () =>
    fixture.engine.running.some(({ labels }) => labels['jangada.hash'] === 'hash-2'),
  )
  t.notOk(fixture.engine.all.some(({ id }) => id === old?.id))
})

t.test('at most four containers start at the same time', async (t) => {
  const fixture = new AgentFixture()
  let busy = 0
  let busyMax = 0
  const { engine } = fixture
  const count = async <T>(work: () => Promise<T>): Promise<T> => {
    busy += 1
    busyMax = Math.max(busyMax, busy)
    try {
      return await work()
    } finally {
      busy -= 1
    }
  }
  fixture.containers = new Proxy(engine, {
    get: (target, name) => {
      if (name === 'create')
        return (...args: [string, never]) => count(() => target.create(...args))
      if (name === 'start') return (id: string) => count(() => target.start(id))
      const value: unknown = Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
  for (let at = 0; at < 20; at += 1) fixture.place(`u${at}.service`, sleepUnitLines)
  await fixture.restartAgent()
  await fixture.until('all run', () => fixture.engine.running.length === 20)
  t.equal(busyMax, 4)
})

t.test('a unit waits for a required unit on the same machine', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', sleepUnitLines, { unit: ['Requires=db.service'] })
  fixture.agent.start()
  await fixture.untilState('web.service', 'activating/waiting')
  t.match(fixture.state('web.service')?.message, /db\.service/)
  fixture.place('db.service', sleepUnitLines)
  await fixture.untilState('web.service', 'active/running')
})

t.test('a container starts only after the sleep in its ExecStartPre=', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', [
    ...sleepUnitLines,
    'ExecStartPre=/bin/sleep 3',
    'TimeoutStartSec=2',
  ])
  const beganMs = fixture.time.nowMs
  fixture.agent.start()
  await fixture.until('it sleeps', () => fixture.state('web.service')?.message === 'sleeps for 3 s')
  await fixture.untilState('web.service', 'active/running')
  t.ok(fixture.time.nowMs - beganMs >= 3000, 'the start took at least as long as the sleep')
  t.equal(fixture.state('web.service')?.restarts, 0)
})

t.test('a stale list of placements does not stop a running unit', async (t) => {
  const fixture = new AgentFixture()
  const staleList: { revision?: number } = {}
  const { store } = fixture
  const range = store.range
  store.range = async (request, consistency) => {
    const result = await range(request, consistency)
    const isPlacements = request.key.startsWith(keyspace.placements.prefix)
    if (staleList.revision === undefined || !isPlacements) return result
    return { ...result, items: [], revision: staleList.revision as never }
  }
  const watch = store.watch
  let endWatch = new AbortController()
  store.watch = (request, signal) => watch(request, AbortSignal.any([signal, endWatch.signal]))
  fixture.agent.start()
  fixture.place('web.service', [...sleepUnitLines, 'TimeoutStopSec=1'])
  await fixture.untilState('web.service', 'active/running')
  // From now on, the store returns the empty list of placements from before the unit was placed.
  staleList.revision = Number(fixture.state('web.service')?.generation) - 1
  const firstWatch = endWatch
  endWatch = new AbortController()
  store.watch = () => ({
    [Symbol.asyncIterator]: () => ({ next: () => new Promise(() => undefined) }),
  })
  firstWatch.abort()
  await fixture.time.runFor(30_000)
  t.equal(fixture.engine.running.length, 1)
})

t.test('the agent ignores placements of other machines', async (t) => {
  const fixture = new AgentFixture()
  const other = machineId('2'.repeat(32))
  const placement = {
    v: 1,
    unit: 'web.service',
    desired: 'launched',
    hash: 'h',
    placedMs: 0,
  } as const
  fixture.store.put(keyspace.placements.put({ ...placement, machine: other }, other, 'web.service'))
  fixture.agent.start()
  await fixture.time.runFor(5_000)
  t.same(fixture.agent.unitStates(), [])
})
