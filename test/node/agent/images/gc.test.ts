/**
 * Image garbage collection on a simulated disk that fills with images. By default, collection begins when more than
 * 85 % of the disk is in use (the ceiling), and ends at 75 % (the floor).
 */
import t from 'tap'
import { clusterSettings } from '../../../../src/core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../../../src/core/records/schemas/cluster.ts'
import { sleep } from '../../../../src/ports/clock.ts'
import { SimulatedClock } from '../../../sim/ports/clock.ts'
import { AgentFixture, cluster } from '../fixture.ts'

const mebibyte = 2 ** 20
const minuteMs = 60_000
/** Long enough for an unused image to be removed. */
const gcWaitMs = 4 * minuteMs

/** Ten images fill the disk. `busybox:jangada` is there from the start, and takes almost no space. */
class FillingDiskFixture extends AgentFixture {
  constructor() {
    super()
    this.engine.imageStore.totalBytes = 1000 * mebibyte
    this.changeSettings({})
    this.agent.start()
  }

  changeSettings(changes: Partial<ClusterSettingsRecord>): void {
    const defaults = { v: 1, clusterId: cluster, createdMs: 0, featureLevel: 1, voters: 3 } as const
    const settings = { ...defaults, admission: 'sticky', status: 'full', ...changes } as const
    this.store.put(clusterSettings.put(settings, 'cluster'))
  }

  /** Runs the unit with this image from now on. */
  async runImage(image: string): Promise<void> {
    if (this.engine.imageStore.find(image) === undefined) this.engine.publish(image, 100 * mebibyte)
    const run = `ExecStart=/usr/bin/docker run ${image} sleep 100000`
    this.place('app.service', [run, 'TimeoutStopSec=1'], { hash: image })
    const isRunning = () => this.engine.running.some((each) => each.image === image)
    await this.until(`${image} runs`, isRunning)
  }

  async runVersions(from: number, to: number): Promise<void> {
    for (let version = from; version <= to; version += 1) {
      await this.runImage(`app:${version}`)
      await this.time.runFor(minuteMs)
    }
  }

  get images(): readonly string[] {
    return this.engine.imageStore
      .list(new Set())
      .flatMap(({ names }) => names.filter((name) => name !== 'busybox:jangada'))
      .toSorted()
  }

  async eventsOf(kind: string): Promise<readonly string[]> {
    return (await this.events()).filter((each) => each.kind === kind).map((each) => each.message)
  }
}

t.test('above the ceiling, the least recently used images are removed first', async (t) => {
  const fixture = new FillingDiskFixture()
  await fixture.runVersions(1, 8)
  t.equal(fixture.images.length, 8, '80 % is below the ceiling')
  await fixture.runVersions(9, 9)
  await fixture.time.runFor(gcWaitMs)
  t.same(fixture.images, ['app:3', 'app:4', 'app:5', 'app:6', 'app:7', 'app:8', 'app:9'])
  t.ok(
    fixture.engine.running.some(({ image }) => image === 'app:9'),
    'the running container is left alone',
  )
  t.same(await fixture.eventsOf('images.removed'), [
    'n1 removed 2 images that no unit needed, and freed 200 MiB: disk usage (bytes) fell from 90 % to 70 %',
  ])
  t.same(await fixture.eventsOf('images.no-space'), [])
})

t.test(
  'images are removed although the placements change all the time, as with a job',
  async (t) => {
    const fixture = new FillingDiskFixture()
    await fixture.runVersions(1, 8)
    const listImages = fixture.engine.images.bind(fixture.engine)
    const clock = new SimulatedClock(fixture.time, fixture.random.fork())
    let row = 0
    fixture.engine.images = async () => {
      row += 1
      const run = 'ExecStart=/usr/bin/docker run app:8'
      fixture.place(`load@${row}.service`, [run], { desired: 'loaded' })
      await sleep(clock, 100)
      return listImages()
    }
    await fixture.runVersions(9, 9)
    await fixture.time.runFor(gcWaitMs)
    t.equal(fixture.images.length, 7)
  },
)

t.test('images are removed in the order of their last use, not of their age', async (t) => {
  const fixture = new FillingDiskFixture()
  await fixture.runVersions(1, 7)
  await fixture.runImage('app:1')
  await fixture.time.runFor(minuteMs)
  await fixture.runVersions(8, 9)
  await fixture.time.runFor(gcWaitMs)
  t.ok(fixture.images.includes('app:1'))
  t.notOk(fixture.images.includes('app:2'))
})

t.test('images that a unit, a container or a user needs are kept', async (t) => {
  const fixture = new FillingDiskFixture()
  await fixture.runVersions(1, 2)
  const execStart = 'ExecStart=/usr/bin/docker run --pull=never app:1'
  fixture.place('next.service', [execStart], { desired: 'loaded' })
  const userContainer = await fixture.time.runUntilSettled(
    fixture.engine.create('user-container', { Image: 'app:2' }),
    1000,
  )
  // Same as `docker load` by a user. The agent removes only images that it has pulled itself.
  fixture.engine.imageStore.add('loaded:1', 100 * mebibyte)
  fixture.engine.imageStore.add('loaded:2', 100 * mebibyte)
  await fixture.runImage('loaded:1')
  await fixture.runVersions(3, 9)
  await fixture.time.runFor(gcWaitMs)
  const keptImages = ['app:1', 'app:2', 'app:9', 'loaded:1', 'loaded:2']
  t.same(fixture.images, [...keptImages.slice(0, 2), 'app:7', 'app:8', ...keptImages.slice(2)])

  fixture.engine.removeContainer(userContainer)
  fixture.engine.imageStore.otherBytes = 900 * mebibyte
  await fixture.time.runFor(gcWaitMs)
  t.same(fixture.images, ['app:1', 'app:9', 'loaded:1', 'loaded:2'])
  const [warning, ...others] = await fixture.eventsOf('images.no-space')
  t.match(
    warning,
    /^n1 cannot free enough disk space: 100 % of the bytes at \/var\/lib\/docker are in use, the floor is 75 %, /,
  )
  t.same(others, [], 'the lack of space is reported once')
  fixture.unplace('next.service')
  await fixture.time.runFor(gcWaitMs)
  t.notOk(fixture.images.includes('app:1'), 'the image is removed once no unit needs it')
  t.equal((await fixture.eventsOf('images.no-space')).length, 1)
})

t.test('an image is kept if a user gave it another name', async (t) => {
  const fixture = new FillingDiskFixture()
  await fixture.runVersions(1, 2)
  fixture.engine.imageStore.add('mine:1', 0, fixture.engine.imageStore.find('app:1'))
  await fixture.runVersions(3, 9)
  await fixture.time.runFor(gcWaitMs)
  t.ok(fixture.images.includes('app:1'))
  t.notOk(fixture.images.includes('app:2'))
})

t.test('dangling images are removed too', async (t) => {
  const fixture = new FillingDiskFixture()
  for (let version = 1; version <= 9; version += 1) {
    fixture.engine.publish('app:latest', 100 * mebibyte)
    const run = 'ExecStart=/usr/bin/docker run --pull=always app sleep 100000'
    fixture.place('app.service', [run, 'TimeoutStopSec=1'], { hash: `${version}` })
    const oldIds = new Set(fixture.engine.running.map(({ id }) => id))
    const isNew = () => fixture.engine.running.some(({ id }) => !oldIds.has(id))
    await fixture.until(`version ${version} runs`, isNew)
    await fixture.time.runFor(minuteMs)
  }
  await fixture.time.runFor(gcWaitMs)
  const images = fixture.engine.imageStore.list(new Set())
  t.equal(images.length, 8, 'seven app images, and busybox:jangada')
  t.equal(images.filter(({ names }) => names.length === 0).length, 6)
})

t.test('a new agent knows the images that earlier agents recorded', async (t) => {
  const fixture = new FillingDiskFixture()
  await fixture.runVersions(1, 6)
  await fixture.restartAgent()
  await fixture.runVersions(7, 8)
  await fixture.restartAgent()
  await fixture.runVersions(9, 9)
  await fixture.time.runFor(gcWaitMs)
  t.same(fixture.images, ['app:3', 'app:4', 'app:5', 'app:6', 'app:7', 'app:8', 'app:9'])
})

t.test('an image is recorded even if no agent saw its pull finish', async (t) => {
  const fixture = new FillingDiskFixture()
  fixture.engine.publish('app:1', 100 * mebibyte)
  fixture.place('app.service', ['ExecStart=/usr/bin/docker run app:1 sleep 100000'])
  await fixture.untilState('app.service', 'activating/pulling')
  await fixture.time.runFor(100)
  fixture.unplace('app.service')
  await fixture.restartAgent()
  // The engine had the whole image when its client went away.
  fixture.engine.imageStore.add('app:1', 100 * mebibyte)
  fixture.engine.imageStore.otherBytes = 850 * mebibyte
  await fixture.time.runFor(gcWaitMs)
  t.same(fixture.images, [])
})

t.test('no image is removed while pulled-images.json is unreadable', async (t) => {
  const fixture = new FillingDiskFixture()
  await fixture.runVersions(1, 8)
  const disk = fixture.disk.mount()
  const file = await disk.open('pulled-images.json', { create: false })
  await file.write(0, new TextEncoder().encode('{"v":2,'))
  await file.sync()
  await fixture.restartAgent()
  await fixture.runVersions(9, 9)
  await fixture.time.runFor(gcWaitMs)
  t.equal(fixture.images.length, 9)
  t.equal((await fixture.eventsOf('images.no-space')).length, 1)
})

t.test('images are removed even if pulled-images.json cannot be written', async (t) => {
  const fixture = new FillingDiskFixture()
  fixture.disk.faultProbabilities.failedWrite = 1
  await fixture.runVersions(1, 9)
  await fixture.time.runFor(gcWaitMs)
  t.equal(fixture.images.length, 7)
})

t.test('no image is removed while image-gc is off, or before the setting is read', async (t) => {
  const fixture = new FillingDiskFixture()
  fixture.changeSettings({ imageGcCeilingPercent: 'off' })
  await fixture.runVersions(1, 9)
  await fixture.time.runFor(gcWaitMs)
  t.equal(fixture.images.length, 9)
  fixture.store.put({ kind: 'delete', key: clusterSettings.key('cluster') })
  await fixture.restartAgent()
  await fixture.time.runFor(gcWaitMs)
  t.equal(fixture.images.length, 9)
  fixture.changeSettings({ imageGcCeilingPercent: 50, imageGcFloorPercent: 31 })
  await fixture.time.runFor(gcWaitMs)
  t.same(fixture.images, ['app:7', 'app:8', 'app:9'])
})

t.test('a refused removal is retried later, and reported once', async (t) => {
  const fixture = new FillingDiskFixture()
  fixture.engine.imageStore.refusesRemoval = true
  await fixture.runVersions(1, 9)
  await fixture.time.runFor(gcWaitMs)
  t.equal(fixture.images.length, 9)
  t.equal((await fixture.eventsOf('images.no-space')).length, 1)
  fixture.engine.imageStore.refusesRemoval = false
  await fixture.time.runFor(15 * minuteMs)
  t.equal(fixture.images.length, 7)
  t.equal((await fixture.eventsOf('images.no-space')).length, 1)
})

t.test('a cleanup resumes after an engine crash', async (t) => {
  const fixture = new FillingDiskFixture()
  await fixture.runVersions(1, 9)
  fixture.engine.imageStore.otherBytes = 600 * mebibyte
  await fixture.until('some are gone', () => fixture.images.length < 7)
  fixture.engine.crash()
  await fixture.time.runFor(minuteMs)
  fixture.engine.restart()
  await fixture.time.runFor(gcWaitMs)
  t.same(fixture.images, ['app:9'])
})

t.test(
  'no warning is raised while disk usage is above the ceiling but the images are too new to remove',
  async (t) => {
    const fixture = new FillingDiskFixture()
    await fixture.runImage('app:1')
    fixture.engine.imageStore.otherBytes = 800 * mebibyte
    await fixture.runImage('app:2')
    await fixture.time.runFor(minuteMs)
    t.same(await fixture.eventsOf('images.no-space'), [])
    t.equal(fixture.images.length, 2)
    await fixture.time.runFor(gcWaitMs)
    t.same(fixture.images, ['app:2'])
  },
)
