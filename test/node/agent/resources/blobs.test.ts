import t from 'tap'
import type { ContainerFacts } from '../../../../src/base/units/engine-facts.ts'
import { SeededRandom } from '../../../support/random.ts'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'
import type { ContainerUnitSpec } from '../../../../src/core/units/types.ts'
import { UnitBlobs } from '../../../../src/node/agent/resources/blobs.ts'
import { settlePromises, SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { noBlobs } from '../../../sim/ports/engine/networks.ts'
import { silentLog, unitFile } from '../../api/fixture.ts'

function mountOf(digest: string, file = unitFile()) {
  const parsed = parseContainerUnit('web.service', file)
  if (!parsed.ok) throw new Error('the unit file is invalid')
  return { spec: parsed.spec, blobMounts: [{ digest, target: '/data', isReadOnly: true }] }
}
const { signal } = new AbortController()

function setUp(...unpacked: string[]) {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random)
  const machine = {
    unpacked: new Set(unpacked),
    specs: undefined as ContainerUnitSpec[] | undefined,
    containers: undefined as ContainerFacts[] | undefined,
    download: async (): Promise<void> => undefined,
  }
  const blobs = new UnitBlobs({
    blobs: {
      ...noBlobs,
      read: (_, use) => machine.download().then(() => use(undefined as never)),
      directories: {
        list: async () => [...machine.unpacked],
        pathOf: (digest) => `/files/${digest}`,
        unpack: async (digest) => void machine.unpacked.add(digest),
        removeUnchanged: async (digest) => digest !== 'written' && machine.unpacked.delete(digest),
      },
    },
    specs: () => machine.specs,
    lastContainerList: () => machine.containers,
    clock: new SimulatedClock(time, random),
    log: silentLog,
    signal,
  })
  return { blobs, machine, time }
}

t.test('a starting unit reports that it waits for its files, and then mounts them', async (t) => {
  const { blobs, machine, time } = setUp()
  machine.download = () => Promise.reject(new Error('no member answers'))
  const reports: string[] = []
  const adding = blobs.addToContainer(
    { Image: 'a' },
    mountOf('a'),
    (text) => reports.push(text),
    signal,
  )
  await time.runFor(500)
  t.match(reports, [/waits for its files: .*no member answers/])
  machine.download = async () => undefined
  t.same((await time.runUntilSettled(adding, 5000)).HostConfig?.Mounts, [
    { Type: 'bind', Source: '/files/a', Target: '/data', ReadOnly: true },
  ])
})

t.test('privileged units mount a copy that no unprivileged unit can change', async (t) => {
  const { blobs, machine } = setUp()
  const sourceFor = async (file: string) => {
    const added = await blobs.addToContainer(
      { Image: 'a' },
      mountOf('a', file),
      () => t.fail(),
      signal,
    )
    return added.HostConfig?.Mounts?.[0]?.Source
  }
  t.equal(await sourceFor(unitFile()), '/files/a')
  t.equal(await sourceFor(unitFile('--cap-add NET_ADMIN busybox')), '/files/a.privileged')
  t.equal(await sourceFor(unitFile('busybox', 'EnvironmentFile=/a\n')), '/files/a.privileged')
  machine.specs = [{ blobs: ['a'] } as unknown as ContainerUnitSpec]
  machine.containers = []
  await blobs.removeUnused()
  t.same([...machine.unpacked], ['a', 'a.privileged'])
  machine.specs = []
  await blobs.removeUnused()
  t.same([...machine.unpacked], [])
})

t.test('downloads run one at a time, and do not delay units that have their files', async (t) => {
  const { blobs, machine } = setUp('present')
  let downloadCount = 0
  machine.download = () => new Promise(() => (downloadCount += 1))
  const ready: string[] = []
  for (const digest of ['slow', 'slow', 'next', 'present']) {
    void blobs.unpack(mountOf(digest)).then(() => ready.push(digest))
  }
  await settlePromises()
  t.same([ready, downloadCount], [['present'], 1])
})

t.test('a long download of one project does not delay the files of another', async (t) => {
  const { blobs, machine } = setUp()
  const fileOf = (project: string): string => unitFile('a', `[X-Compose]\nProject=${project}\n`)
  let downloadCount = 0
  machine.download = () => new Promise(() => (downloadCount += 1))
  for (const digest of ['large', 'larger']) void blobs.unpack(mountOf(digest, fileOf('video')))
  await settlePromises()
  t.equal(downloadCount, 1, 'the project takes one of the two transfers that a member allows')
  machine.download = async () => undefined
  void blobs.unpack(mountOf('small', fileOf('shop')))
  await settlePromises()
  t.same([...machine.unpacked], ['small'])
})

t.test('files are removed only when no unit and no container needs them', async (t) => {
  const { blobs, machine } = setUp('placed', 'mounted', 'written', 'unused')
  const specs = [{ blobs: ['placed'] } as unknown as ContainerUnitSpec]
  machine.specs = specs
  t.notOk(await blobs.removeUnused(), 'the cleanup waits for the container list')
  machine.specs = undefined
  machine.containers = [{ hostPaths: ['/files/mounted'] } as unknown as ContainerFacts]
  t.notOk(await blobs.removeUnused(), 'the cleanup waits for the list of units')
  t.equal(machine.unpacked.size, 4)
  machine.specs = specs
  t.notOk(await blobs.removeUnused())
  t.same([...machine.unpacked], ['placed', 'mounted', 'written'])
  machine.containers = []
  t.ok(await blobs.removeUnused())
  t.same([...machine.unpacked], ['placed', 'written'])
})
