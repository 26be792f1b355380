/** How units start: their images, their files and their time limits. */
import t from 'tap'
import { JangadaError } from '../../../../src/base/errors.ts'
import { blobImageName } from '../../../../src/base/units/blobs.ts'
import { sleep } from '../../../../src/ports/clock.ts'
import { DiskError } from '../../../../src/ports/files/disk.ts'
import { SimulatedClock } from '../../../sim/ports/clock.ts'
import { AgentFixture } from '../fixture.ts'

const dockerRun = (rest: string): string[] => [`ExecStart=/usr/bin/docker run ${rest}`]

t.test('a missing image is pulled, the state shows the pull, and the unit runs', async (t) => {
  const fixture = new AgentFixture({ registry: ['cache/redis:7'] })
  fixture.place('cache.service', dockerRun('cache/redis:7 sleep 100000'))
  fixture.agent.start()
  await fixture.untilState('cache.service', 'activating/pulling')
  t.match(fixture.state('cache.service')?.message, /cache\/redis:7/)
  await fixture.untilState('cache.service', 'active/running')
})

t.test('a unit with --pull=never starts once the image is loaded', async (t) => {
  const fixture = new AgentFixture({ registry: ['cache/redis:7'] })
  fixture.place('cache.service', dockerRun('--pull=never cache/redis:7 sleep 100000'))
  fixture.agent.start()
  await fixture.untilState('cache.service', 'activating/image-pull-backoff')
  t.match(fixture.state('cache.service')?.message, /JGD_IMAGE_MISSING/)
  fixture.engine.imageStore.add('cache/redis:7')
  await fixture.untilState('cache.service', 'active/running')
})

t.test('a job with Restart=no waits until its image is published, and runs once', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('job.service', ['Restart=no', ...dockerRun('cache/redis:8 true')])
  fixture.agent.start()
  await fixture.untilState('job.service', 'activating/image-pull-backoff')
  t.match(fixture.state('job.service')?.message, /JGD_IMAGE_PULL.*; pulled again/)
  await fixture.time.runFor(30_000)
  const reported = (await fixture.events()).filter(({ kind }) => kind === 'unit.image-pull-failed')
  t.match(reported, [
    {
      unit: 'job.service',
      severity: 'warning',
      message: /n1 could not pull the image of job.service/,
    },
  ])
  t.equal(reported.length, 1, 'many failed pulls cause one event')
  fixture.engine.publish('cache/redis:8')
  await fixture.untilState('job.service', 'inactive/dead')
  await fixture.time.runFor(60_000)
  t.equal(fixture.engine.starts, 1)
})

t.test('a failed pull in ExecStartPre= is ignored only with the - prefix', async (t) => {
  const fixture = new AgentFixture()
  const run = dockerRun('busybox:jangada sleep 100000')
  fixture.place('may.service', ['ExecStartPre=-/usr/bin/docker pull busybox:jangada', ...run])
  fixture.place('must.service', ['ExecStartPre=/usr/bin/docker pull busybox:jangada', ...run])
  fixture.agent.start()
  await fixture.untilState('may.service', 'active/running')
  await fixture.untilState('must.service', 'activating/image-pull-backoff')
  t.match(fixture.state('must.service')?.message, /JGD_IMAGE_PULL/)
})

const latestImage = 'web/app:latest'

/** A machine with an outdated image: the registry has a newer version. */
function fixtureWithNewerImage(times: { firstProgressMs: number; totalMs: number }): AgentFixture {
  const fixture = new AgentFixture()
  fixture.engine.imageStore.add(latestImage)
  fixture.engine.publish(latestImage)
  fixture.engine.imageStore.registryTimes = times
  return fixture
}

t.test('an optional pull that makes progress is not cut short', async (t) => {
  const fixture = fixtureWithNewerImage({ firstProgressMs: 2_000, totalMs: 40_000 })
  const old = fixture.engine.imageStore.find(latestImage)
  fixture.place('web.service', [
    `ExecStartPre=-/usr/bin/docker pull ${latestImage}`,
    ...dockerRun(latestImage),
  ])
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  t.not(fixture.engine.running[0]?.imageDigest, old, 'the newer image runs')
})

t.test(
  'if the image is already present, an optional pull gives up on a silent registry after 5 seconds',
  async (t) => {
    const fixture = fixtureWithNewerImage({ firstProgressMs: 3_600_000, totalMs: 3_600_001 })
    const old = fixture.engine.imageStore.find(latestImage)
    fixture.place('web.service', [
      `ExecStartPre=-/usr/bin/docker pull ${latestImage}`,
      ...dockerRun(latestImage),
    ])
    fixture.agent.start()
    const tookMs = await fixture.untilState('web.service', 'active/running')
    t.ok(tookMs >= 5_000 && tookMs < 6_000, `${tookMs} ms`)
    t.equal(fixture.engine.running[0]?.imageDigest, old, 'the local image runs')
  },
)

t.test('without TimeoutStartSec, a pull may take minutes', async (t) => {
  const fixture = new AgentFixture({ registry: ['model/huge:1'] })
  fixture.engine.imageStore.registryTimes = { firstProgressMs: 1_000, totalMs: 600_000 }
  fixture.place('slow.service', dockerRun('model/huge:1'))
  fixture.place('pre.service', [
    'ExecStartPre=/usr/bin/docker pull model/huge:1',
    ...dockerRun(latestImage),
  ])
  fixture.place('strict.service', ['TimeoutStartSec=90', ...dockerRun('model/huge:1')])
  fixture.agent.start()
  await fixture.untilState('slow.service', 'activating/pulling')
  await fixture.time.runFor(300_000)
  t.equal(fixture.stateText('slow.service'), 'activating/pulling')
  t.equal(fixture.stateText('pre.service'), 'activating/pulling')
  t.match(
    fixture.state('strict.service')?.message,
    /TimeoutStartSec \(90 s\)/,
    'an explicit limit applies',
  )
  await fixture.time.runFor(300_000)
  await fixture.untilState('slow.service', 'active/running')
})

t.test('a pull fails after 90 seconds without a response from the registry', async (t) => {
  const fixture = new AgentFixture({ registry: ['model/huge:1'] })
  fixture.engine.imageStore.registryTimes = { firstProgressMs: 3_600_000, totalMs: 3_600_001 }
  fixture.place('slow.service', dockerRun('model/huge:1'))
  fixture.agent.start()
  await fixture.time.runFor(89_000)
  t.equal(fixture.stateText('slow.service'), 'activating/pulling')
  await fixture.untilState('slow.service', 'activating/image-pull-backoff')
  t.match(fixture.state('slow.service')?.message, /JGD_IMAGE_PULL/)
})

t.test('the default start timeout covers create and start, but not the pull', async (t) => {
  const fixture = new AgentFixture({ registry: ['model/huge:1'] })
  fixture.engine.imageStore.registryTimes = { firstProgressMs: 1_000, totalMs: 300_000 }
  fixture.containers = new Proxy(fixture.engine, {
    get: (target, name) => {
      if (name === 'start') return () => new Promise(() => undefined)
      const value: unknown = Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
  fixture.place('slow.service', dockerRun('model/huge:1'))
  await fixture.restartAgent()
  await fixture.time.runFor(300_000)
  await fixture.untilState('slow.service', 'activating/start')
  await fixture.time.runFor(60_000)
  t.equal(fixture.stateText('slow.service'), 'activating/start')
  await fixture.untilState('slow.service', 'failed/failed')
  t.match(fixture.state('slow.service')?.message, /TimeoutStartSec \(90 s\)/)
})

t.test('TimeoutStartSec applies to the pull too', async (t) => {
  const fixture = new AgentFixture({ registry: ['cache/redis:7'] })
  fixture.containers = new Proxy(fixture.engine, {
    get: (target, name) => {
      if (name === 'pull') return () => new Promise(() => undefined)
      const value: unknown = Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
  fixture.place('cache.service', ['TimeoutStartSec=5', ...dockerRun('cache/redis:7')])
  await fixture.restartAgent()
  const tookMs = await fixture.untilState('cache.service', 'failed/failed')
  t.ok(tookMs >= 5_000 && tookMs < 5_500, `${tookMs} ms`)
  t.match(fixture.state('cache.service')?.message, /TimeoutStartSec/)
})

t.test('TimeoutStartSec applies to each start command separately', async (t) => {
  const images = ['a/one:1', 'a/two:1', 'a/three:1']
  const fixture = new AgentFixture({ registry: images })
  fixture.engine.imageStore.registryTimes = { firstProgressMs: 100, totalMs: 2_500 }
  const pulls = images.map((image) => `ExecStartPre=/usr/bin/docker pull ${image}`)
  const run = dockerRun('busybox:jangada sleep 100000')
  fixture.place('web.service', ['TimeoutStartSec=3', ...pulls, ...run])
  fixture.agent.start()
  const tookMs = await fixture.untilState('web.service', 'active/running')
  t.ok(tookMs > 7_500, `${tookMs} ms`)
})

t.test('TimeoutStartSec does not include time spent queued behind other units', async (t) => {
  const fixture = new AgentFixture()
  const slowMs = 3_000
  const clock = new SimulatedClock(fixture.time, fixture.random.fork())
  fixture.containers = new Proxy(fixture.engine, {
    get: (target, name) => {
      const value: unknown = Reflect.get(target, name)
      if (name === 'start') {
        return async (id: string) => {
          await sleep(clock, slowMs)
          return target.start(id)
        }
      }
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
  const units = Array.from({ length: 12 }, (_, at) => `slow-${at}.service`)
  for (const unit of units) {
    fixture.place(unit, ['TimeoutStartSec=5', ...dockerRun('busybox:jangada sleep 100000')])
  }
  await fixture.restartAgent()
  await fixture.until('all run, the last after 9 s', () =>
    units.every((unit) => fixture.stateText(unit) === 'active/running'),
  )
  t.ok(units.every((unit) => fixture.state(unit)?.restarts === 0))
})

t.test(
  'an overloaded engine gets fewer concurrent starts, and more when it is fast again',
  async (t) => {
    const fixture = new AgentFixture()
    const clock = new SimulatedClock(fixture.time, fixture.random.fork())
    let startMs = 9_000
    let running = 0
    const concurrentStarts: number[] = []
    fixture.containers = new Proxy(fixture.engine, {
      get: (target, name) => {
        const value: unknown = Reflect.get(target, name)
        if (name === 'start') {
          return async (id: string) => {
            running += 1
            concurrentStarts.push(running)
            // Two starts take four times as long as one, because they slow each other down.
            await sleep(clock, startMs * running * running)
            running -= 1
            return target.start(id)
          }
        }
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
    const place = (name: string): string => {
      const unit = `${name}.service`
      fixture.place(unit, ['TimeoutStartSec=60', 'Restart=always', ...dockerRun(latestImage)])
      return unit
    }
    fixture.engine.imageStore.add(latestImage)
    const allRun = (units: readonly string[]) => () =>
      units.every((unit) => fixture.stateText(unit) === 'active/running')
    const first = Array.from({ length: 8 }, (_, at) => place(`slow-${at}`))
    await fixture.restartAgent()
    await fixture.until('all run', allRun(first), 600_000)
    t.equal(Math.max(...concurrentStarts), 4)
    t.equal(concurrentStarts.at(-1), 1, 'the last starts run one at a time')

    startMs = 1_000
    concurrentStarts.length = 0
    await fixture.until(
      'more run',
      allRun(Array.from({ length: 4 }, (_, at) => place(`more-${at}`))),
    )
    t.equal(Math.max(...concurrentStarts), 2)
  },
)

t.test('a slow pull is cancelled when its unit is removed', async (t) => {
  const fixture = new AgentFixture()
  fixture.containers = new Proxy(fixture.engine, {
    get: (target, name) => {
      if (name === 'pull') return () => new Promise(() => undefined)
      const value: unknown = Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
  fixture.place('cache.service', dockerRun('cache/redis:7'))
  await fixture.restartAgent()
  await fixture.untilState('cache.service', 'activating/pulling')
  fixture.unplace('cache.service')
  const tookMs = await fixture.until(
    'it is gone',
    () => fixture.state('cache.service') === undefined,
  )
  t.ok(tookMs < 1_000, `${tookMs} ms`)
})

/** A machine on which three stalled pulls take all download slots of the engine. */
async function fixtureWithStalledPulls(): Promise<AgentFixture> {
  const fixture = new AgentFixture({ registry: ['other/app:1'] })
  for (const number of [1, 2, 3]) {
    const image = `stalled/app:${number}`
    fixture.engine.publish(image)
    fixture.engine.imageStore.stalled.add(image)
    fixture.place(`stalled-${number}.service`, ['Restart=always', ...dockerRun(image)])
  }
  fixture.agent.start()
  await fixture.until('all three pulls have begun', () =>
    [1, 2, 3].every((number) =>
      /0 of 1/.test(fixture.state(`stalled-${number}.service`)?.message ?? ''),
    ),
  )
  return fixture
}

t.test('the pull of a destroyed unit is cancelled, and other pulls continue', async (t) => {
  const fixture = await fixtureWithStalledPulls()
  fixture.place('other.service', dockerRun('other/app:1'))
  await fixture.time.runFor(10_000)
  t.match(fixture.state('other.service')?.message, /waits to pull other\/app:1/)
  fixture.unplace('stalled-2.service')
  const tookMs = await fixture.untilState('other.service', 'active/running')
  t.ok(tookMs < 5_000, `${tookMs} ms`)
})

t.test('a stalled pull is aborted after a minute, and other pulls continue', async (t) => {
  const fixture = await fixtureWithStalledPulls()
  fixture.place('other.service', dockerRun('other/app:1'))
  // The stall takes 60 s, the pause after it 10 s, and the next pull up to 3 s.
  const tookMs = await fixture.until(
    'it runs',
    () => fixture.stateText('other.service') === 'active/running',
    75_000,
  )
  t.ok(tookMs > 50_000, `${tookMs} ms`)
})

t.test(
  'many stalled pulls from one registry do not block pulls from other registries',
  async (t) => {
    const fixture = await fixtureWithStalledPulls()
    for (let number = 4; number <= 12; number += 1) {
      const image = `stalled/app:${number}`
      fixture.engine.publish(image)
      fixture.engine.imageStore.stalled.add(image)
      fixture.place(`stalled-${number}.service`, ['Restart=always', ...dockerRun(image)])
    }
    await fixture.time.runFor(1_000)
    const other = 'registry.lan/app:1'
    fixture.engine.publish(other)
    fixture.place('other.service', dockerRun(other))
    const runs = (): boolean => fixture.stateText('other.service') === 'active/running'
    const tookMs = await fixture.until('it runs', runs, 70_000)
    t.comment(`${tookMs} ms`)
    const waiting = fixture.agent
      .unitStates()
      .filter(({ message }) => /docker\.io stopped/.test(message))
    t.ok(waiting.length > 0, 'the other units say why they wait')

    fixture.engine.imageStore.stalled.clear()
    const stalled = Array.from({ length: 12 }, (_, at) => `stalled-${at + 1}.service`)
    const allRun = (): boolean =>
      stalled.every((unit) => fixture.stateText(unit) === 'active/running')
    await fixture.until('all run once the registry sends again', allRun, 200_000)
  },
)

t.test('a unit whose image is present does not wait for other pulls', async (t) => {
  const fixture = await fixtureWithStalledPulls()
  const image = 'other/app:1'
  fixture.engine.imageStore.pull(image)
  fixture.place('may.service', [`ExecStartPre=-/usr/bin/docker pull ${image}`, ...dockerRun(image)])
  fixture.place('must.service', [`ExecStartPre=/usr/bin/docker pull ${image}`, ...dockerRun(image)])
  for (const unit of ['may.service', 'must.service']) {
    const tookMs = await fixture.untilState(unit, 'active/running')
    t.ok(tookMs < 5_000, `${unit}: ${tookMs} ms`)
  }
})

t.test('stopping the agent does not shorten the grace period of a container', async (t) => {
  const fixture = new AgentFixture()
  // Process 1 ignores SIGTERM, so the container uses its whole grace period.
  fixture.place('slow.service', ['TimeoutStopSec=20', ...dockerRun('busybox:jangada sleep 100000')])
  fixture.agent.start()
  await fixture.untilState('slow.service', 'active/running')
  fixture.unplace('slow.service')
  await fixture.untilState('slow.service', 'deactivating/stop')
  await fixture.time.runFor(5_000)
  await fixture.agent.stop()
  await fixture.time.runFor(30_000)
  t.equal(fixture.engine.running.length, 1, 'the container is not killed')
  await fixture.restartAgent()
  await fixture.time.runFor(15_000)
  t.equal(fixture.engine.running.length, 1, 'the new agent restarts the grace period')
  await fixture.until('it is gone', () => fixture.engine.all.length === 0)
})

t.test('a unit runs again even if its old container cannot be removed', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('db.service', [
    'Restart=always',
    ...dockerRun('--volume db:/data busybox:jangada sleep 100000'),
  ])
  fixture.agent.start()
  await fixture.untilState('db.service', 'active/running')
  const [first] = fixture.engine.running
  const old = first?.id ?? ''
  fixture.engine.unremovable.add(old)
  fixture.engine.killContainer(old)
  const runsAgain = (): boolean => fixture.engine.running.some(({ id }) => id !== old)
  await fixture.until('another container runs', runsAgain)
  t.equal(
    fixture.engine.running[0]?.name,
    first?.name,
    'the new container has the name of the unit',
  )
  await fixture.untilState('db.service', 'active/running')
  const events = (await fixture.events()).filter(({ kind }) => kind === 'container.stuck')
  t.equal(events.length, 1)
  t.match(events[0], { unit: 'db.service', message: new RegExp(old.slice(0, 12)) })

  await fixture.restartAgent()
  await fixture.time.runFor(5_000)
  t.equal(
    fixture.stateText('db.service'),
    'active/running',
    'the next agent leaves the unit alone too',
  )
  t.same(
    (await fixture.events()).filter(({ kind }) => kind === 'container.stuck'),
    events,
  )
  fixture.engine.unremovable.delete(old)
  await fixture.until('it is removed', () => fixture.engine.all.length === 1, 700_000)
  t.not(fixture.engine.running[0]?.id, old)
})

t.test('a destroyed unit is gone, even if its container cannot be removed', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('db.service', ['TimeoutStopSec=1', ...dockerRun('busybox:jangada sleep 100000')])
  fixture.agent.start()
  await fixture.untilState('db.service', 'active/running')
  const [container] = fixture.engine.running
  fixture.engine.unremovable.add(container?.id ?? '')
  fixture.unplace('db.service')
  await fixture.until('it is gone', () => fixture.state('db.service') === undefined)
  t.match(fixture.engine.all, [{ id: container?.id, state: 'dead' }])
})

t.test('if the program is not in the image, the start fails and leaves no container', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', dockerRun('busybox:jangada no-such-program'))
  fixture.agent.start()
  await fixture.untilState('web.service', 'failed/failed')
  t.match(fixture.state('web.service')?.message, /^no such program: no-such-program/)
  await fixture.until('nothing is left', () => fixture.engine.all.length === 0)
})

t.test('the unit state names a file that is missing on the machine', async (t) => {
  const fixture = new AgentFixture()
  const run = dockerRun('busybox:jangada sleep 100000')
  fixture.place('web.service', ['EnvironmentFile=/etc/web.env', 'Restart=on-failure', ...run])
  fixture.agent.start()
  await fixture.untilState('web.service', 'activating/auto-restart')
  t.match(fixture.state('web.service')?.message, /\/etc\/web\.env/)
  fixture.files.set('/etc/web.env', 'A=1')
  await fixture.untilState('web.service', 'active/running')
})

t.test('a running unit keeps running while its record is missing', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', dockerRun('busybox:jangada sleep 100000'), { hash: 'hash-1' })
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  fixture.store.put({ kind: 'delete', key: '/jangada/units/web.service' })
  await fixture.time.runFor(10_000)
  t.equal(fixture.stateText('web.service'), 'active/running', 'the running container is left alone')
  await fixture.restartAgent()
  await fixture.until('it is reported', () => fixture.state('web.service') !== undefined)
  t.equal(
    fixture.stateText('web.service'),
    'active/running',
    'the container survives an agent restart',
  )
})

t.test('an engine error shows no value from an environment file', async (t) => {
  const fixture = new AgentFixture({ registry: ['cache/redis:7'] })
  fixture.files.set('/etc/redis.env', 'PASSWORD=hunter2\n')
  const run = dockerRun('cache/redis:7 --requirepass=${PASSWORD}')
  fixture.place('cache.service', ['EnvironmentFile=/etc/redis.env', ...run])
  fixture.agent.start()
  await fixture.untilState('cache.service', 'failed/failed')
  const message = fixture.state('cache.service')?.message
  t.match(message, /no such program: …/)
  t.notMatch(message, /hunter2/)
})

t.test('a unit fails if an empty variable would open a port on every address', async (t) => {
  const fixture = new AgentFixture({ registry: ['cache/redis:7'] })
  fixture.files.set('/etc/redis.env', 'IP=\n')
  const lines = [
    'EnvironmentFile=/etc/redis.env',
    ...dockerRun('-p ${IP}:6379:6379 -p ${IP}:6380:6380 cache/redis:7 sleep 9999'),
  ]
  fixture.place('redis.service', lines)
  fixture.agent.start()
  await fixture.untilState('redis.service', 'failed/failed')
  const message = fixture.state('redis.service')?.message
  t.match(message, /-p: \$\{IP\} is empty/)
  t.equal(message?.split('${IP}').length, 2, 'each variable is named once')
})

t.test("an update that the node's disk blocks is the machine's fault", async (t) => {
  const digest = 'a'.repeat(64)
  const withFiles = `--mount type=blob,source=${digest},target=/data busybox:jangada true`
  const full = new JangadaError('JGD_DISK_FULL', 'no space')
  for (const [rest, error, fault] of [
    [withFiles, full, 'machine'],
    [withFiles, Object.assign(new Error('mkdir'), { code: 'EROFS' }), 'machine'],
    [withFiles, new JangadaError('JGD_NOT_FOUND', 'no member has it'), 'unknown'],
    [blobImageName('web', 'amd64', digest), new DiskError('EIO', 'read'), 'machine'],
  ] as const) {
    const fixture = new AgentFixture()
    fixture.blobs.read = () => Promise.reject(error)
    fixture.place('web.service', dockerRun('busybox:jangada sleep 100000'))
    fixture.agent.start()
    await fixture.untilState('web.service', 'active/running')
    fixture.place('web.service', dockerRun(rest), { hash: 'hash-2' })
    const reported = () => fixture.state('web.service')?.updateFault
    await fixture.until('the update is blocked', () => reported() !== undefined)
    t.equal(reported(), fault, error.message)
  }
})

t.test('a unit whose files do not fit on the disk asks for another machine', async (t) => {
  const fixture = new AgentFixture()
  fixture.blobs.read = () => Promise.reject(new JangadaError('JGD_DISK_FULL', 'no space'))
  const mount = `--mount type=blob,source=${'a'.repeat(64)},target=/data`
  fixture.place('web.service', dockerRun(`${mount} busybox:jangada true`))
  fixture.agent.start()
  await fixture.until('it asks', () => fixture.state('web.service')?.crashLoop === 'image')
  t.has(fixture.state('web.service'), { run: { fault: 'machine', next: 'restart' }, restarts: 0 })
})

t.test('a restarted agent keeps the exited run of a start-first update', async (t) => {
  const fixture = new AgentFixture()
  const lines = ['Restart=always', 'RestartSec=60', '[X-Fleet]', 'UpdateOrder=start-first']
  fixture.place('web.service', [...dockerRun('busybox:jangada sleep 100000'), ...lines])
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  fixture.place('web.service', [...dockerRun('busybox:jangada false'), ...lines], {
    hash: 'hash-2',
  })
  await fixture.time.runFor(5000)
  const before = fixture.state('web.service')
  t.match(before, { run: { state: 'exited' }, oldRun: { isReady: true } })
  fixture.storeStates()
  await fixture.restartAgent()
  await fixture.time.runFor(5000)
  t.same(fixture.state('web.service'), before)
  await fixture.until(
    'it starts again',
    () => fixture.state('web.service')?.restarts === 1,
    120_000,
  )
  t.same(fixture.state('web.service')?.oldRun, before?.oldRun)
})
