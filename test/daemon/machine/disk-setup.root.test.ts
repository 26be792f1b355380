/** A machine that boots over the network and keeps its state on a real disk (a loop device). */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t, { type Test } from 'tap'
import type { BlockDevices } from '../../../src/ports/host/block-devices.ts'
import {
  type DiskReport,
  type DiskRequest,
  hasLateDisk,
  setUpDisk,
} from '../../../src/daemon/machine/disk-setup.ts'
import {
  readIdentity,
  writeCertificate,
  writeIdentity,
} from '../../../src/node/enrol/identity-files.ts'
import { systemBlockDevices } from '../../../src/platform/host/block-devices.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'
import { systemHost } from '../../../src/platform/host/host.ts'
import {
  copyDisk,
  type EmptyDisk,
  diskBytes,
  makeEmptyDisk,
  run,
  shareDisk,
} from '../../support/empty-disk.ts'
import { newCluster } from '../../tools/offline/fixture.ts'

t.setTimeout(300_000)

class Machine {
  readonly directory = mkdtempSync(path.join(tmpdir(), 'jangada-machine-'))
  readonly #names: readonly string[]
  member: DiskRequest = { clusterId: '', machineId: '' }
  devices: BlockDevices
  host = systemHost()
  withoutEngine = (work: () => Promise<void>): Promise<void> => work()
  #preparations = 1

  constructor(t: Test, disks: readonly EmptyDisk[]) {
    this.#names = disks.map(({ name }) => name)
    this.devices = systemBlockDevices({ names: this.#names })
    t.teardown(() => {
      this.cutPower()
      rmSync(this.directory, { recursive: true })
    })
  }

  pathOf(file: string): string {
    return path.join(this.directory, file)
  }

  /** Joins a cluster, by default a new one, with its state in memory. */
  async join(existing?: DiskRequest): Promise<this> {
    run('mkdir', '-p', this.pathOf('state'), this.pathOf('engine'))
    const created = await newCluster(this.pathOf('state'))
    const { clusterId, machineId } = existing ?? created
    this.member = { clusterId, machineId }
    return this
  }

  #setUp(request: DiskRequest | undefined): Promise<DiskReport> {
    return setUpDisk({
      devices: this.devices,
      host: this.host,
      paths: {
        disk: this.pathOf('disk'),
        state: this.pathOf('state'),
        engine: this.pathOf('engine'),
      },
      bootCluster: this.member.clusterId,
      request,
      clock: { wallMs: () => this.#preparations++ },
      withoutEngine: this.withoutEngine,
    })
  }

  /** Runs the disk setup with the cluster's permission to use an empty disk, or to erase the disk `eraseDiskId`. */
  useDisk(eraseDiskId?: string): Promise<DiskReport> {
    return this.#setUp({ ...this.member, ...(eraseDiskId ? { eraseDiskId } : {}) })
  }

  /** Runs the disk setup with permission to use only the disk that already holds this machine's state. */
  useOwnDisk(): Promise<DiskReport> {
    return this.#setUp({ ...this.member, ownDiskOnly: true })
  }

  boot(): Promise<DiskReport> {
    run('mkdir', '-p', this.pathOf('state'), this.pathOf('engine'))
    return this.#setUp(undefined)
  }

  /** Everything that is not on a disk is lost. */
  cutPower(): void {
    for (const name of ['state', 'engine', 'disk', 'disk-pool']) {
      if (isMounted(this.pathOf(name))) run('umount', this.pathOf(name))
      rmSync(this.pathOf(name), { recursive: true, force: true })
    }
  }
}

const isMounted = (directory: string): boolean =>
  readFileSync('/proc/self/mountinfo', 'utf8').includes(` ${directory} `)

/** The number of sectors written to the disk: the seventh field of the kernel's block device statistics. */
const sectorsWritten = ({ name }: EmptyDisk): number =>
  Number(readFileSync(`/sys/block/${name}/stat`, 'utf8').trim().split(/\s+/)[6])

/**
 * Creates a machine that has written to its disk and then lost power. Preparing a disk takes seconds, so the tests use
 * copies of this disk.
 */
async function prepareUsedDisk(): Promise<{ machine: Machine; disk: EmptyDisk }> {
  const disk = makeEmptyDisk(t)
  const machine = await new Machine(t, [disk]).join()
  const { disks, problem } = await machine.useDisk()
  if (disks[0]?.status !== 'used') throw new Error(problem)
  writeFileSync(machine.pathOf('engine/volume'), 'data of a container')
  machine.cutPower()
  return { machine, disk }
}
const original = await prepareUsedDisk()

function makeUsedDisk(t: Test): { machine: Machine; disk: EmptyDisk } {
  const disk = copyDisk(t, original.disk)
  const machine = new Machine(t, [disk])
  machine.member = original.machine.member
  return { machine, disk }
}

t.test('the state and the data of containers survive a power cut', async (t) => {
  const { machine } = makeUsedDisk(t)
  t.notOk(existsSync(machine.pathOf('state')))
  t.match(await machine.boot(), { isNew: false, problem: undefined, disks: [{ status: 'used' }] })
  t.match(readFileSync(machine.pathOf('state/identity.json'), 'utf8'), machine.member.clusterId)
  t.equal(readFileSync(machine.pathOf('engine/volume'), 'utf8'), 'data of a container')
  t.notOk(existsSync(machine.pathOf('engine/jangada')), 'a small disk has no partition for a pool')
})

t.test('half of a large disk is a btrfs pool, also after an interrupted attempt', async (t) => {
  const machine = await new Machine(t, [makeEmptyDisk(t, 16 * 2 ** 30)]).join()
  const { devices } = machine
  machine.devices = { ...devices, finish: () => Promise.reject(new Error('the power is cut')) }
  t.match(await machine.useDisk(), { problem: /the power is cut/ })
  machine.devices = devices
  t.match(await machine.useDisk(), { disks: [{ status: 'used' }] })
  const pool = machine.pathOf('engine/jangada/pool')
  writeFileSync(`${pool}/copy`, 'data')
  machine.cutPower()
  await machine.boot()
  t.equal(readFileSync(`${pool}/copy`, 'utf8'), 'data')
  t.match(run('df', '-BG', '--output=fstype,size', `${pool}/`), /btrfs +8G/)
  const device = run('findmnt', '-fvno', 'SOURCE', '-T', `${pool}/`).trim()
  t.notMatch(run('btrfs', 'inspect-internal', 'dump-super', device), 'NO_HOLES')
})

t.test('without a permission, an empty disk stays empty', async (t) => {
  const disk = makeEmptyDisk(t)
  const machine = await new Machine(t, [disk]).join()
  const disks = [{ name: disk.name, bytes: diskBytes, status: 'empty', reason: '' }]
  t.same(await machine.boot(), { isNew: false, disks })
  t.same((await machine.devices.list())[0]?.signatures, [])
})

t.test('after a power cut during the preparation, the disk can be prepared', async (t) => {
  const machine = await new Machine(t, [makeEmptyDisk(t)]).join()
  const { devices } = machine
  const finish = (): never => {
    throw new Error('the power is cut')
  }
  machine.devices = { ...devices, finish }
  t.match(await machine.useDisk(), { problem: /the power is cut/ })
  machine.cutPower()
  machine.devices = devices
  t.match(await machine.boot(), { disks: [{ status: 'empty' }] }, 'nothing is used')
  machine.cutPower()
  await machine.join()
  t.match(await machine.useDisk(), { isNew: true, disks: [{ status: 'used' }] })
})

/** Two machines of one cluster that see the same disk. */
async function joinWithSharedDisk(t: Test, disk: EmptyDisk): Promise<[Machine, Machine]> {
  const shared = shareDisk(t, disk)
  spawnSync('partx', ['--update', `/dev/${shared.name}`])
  const first = await new Machine(t, [disk]).join()
  const member = { ...first.member, machineId: 'b2'.repeat(16) }
  return [first, await new Machine(t, [shared]).join(member)]
}

// Both machines took the disk, and the later one erased the state of the earlier one.
for (const isErasing of [false, true]) {
  const what = isErasing ? 'a shared disk that both may erase' : 'an empty shared disk'
  t.test(`of two machines that choose ${what}, only the first takes it`, async (t) => {
    const disk = isErasing ? copyDisk(t, original.disk) : makeEmptyDisk(t)
    const [first, second] = await joinWithSharedDisk(t, disk)
    const seen = await second.devices.list()
    const diskId = seen[0]?.label?.kind === 'complete' ? seen[0].label.diskId : undefined
    second.devices = { ...second.devices, list: async () => seen }
    t.match(await first.useDisk(diskId), { disks: [{ status: 'used' }] })
    const problem = new RegExp(`machine ${first.member.machineId} has claimed it`)
    t.match(await second.useDisk(diskId), { problem })
    t.match(await first.devices.list(), [{ label: first.member }], 'the disk is intact')
  })
}

t.test('of two machines that prepare a shared disk together, at most one takes it', async (t) => {
  const machines = await joinWithSharedDisk(t, makeEmptyDisk(t))
  const reports = await Promise.all(machines.map((machine) => machine.useDisk()))
  t.ok(reports.filter(({ isNew }) => isNew).length <= 1)
  t.ok(reports.some(({ problem }) => problem?.includes('has claimed it')))
})

t.test('a disk of another cluster is untouched until an operator allows erasing it', async (t) => {
  const { disk } = makeUsedDisk(t)
  const machine = await new Machine(t, [disk]).join()
  const { problem, disks } = await machine.useDisk()
  t.match(problem, /has the data of machine .* in another cluster/)
  const before = sectorsWritten(disk)
  t.match(await machine.boot(), { disks: [{ status: 'labelled' }] })
  t.equal(sectorsWritten(disk), before, 'nothing was written')
  t.match(await machine.useDisk(disks[0]?.diskId), { isNew: true, disks: [{ status: 'used' }] })
  t.notOk(existsSync(machine.pathOf('engine/volume')))
})

t.test('a disk that was moved to another machine is not used', async (t) => {
  const { machine, disk } = makeUsedDisk(t)
  const facts = await machine.host.facts()
  const uuid = '4c4c4544-0000-1000-8000-000000000001'
  const changed = { ...facts, uuid, macs: ['52:54:00:00:00:01'] }
  machine.host = { ...machine.host, facts: async () => changed }
  const before = sectorsWritten(disk)
  t.match(await machine.boot(), {
    problem: /has the data of machine .*this machine has other hardware/,
  })
  t.equal(sectorsWritten(disk), before, 'nothing was written, because the other machine may use it')
  t.notOk(isMounted(machine.pathOf('disk')))
  // With a new mainboard, the machine still has its network card.
  machine.host = { ...machine.host, facts: async () => ({ ...facts, uuid }) }
  t.match(await machine.boot(), { disks: [{ status: 'used' }] })
})

t.test('an old disk of another machine in this cluster keeps its state', async (t) => {
  const { machine: other, disk } = makeUsedDisk(t)
  const empty = makeEmptyDisk(t)
  const machine = await new Machine(t, [disk, empty]).join({
    clusterId: other.member.clusterId,
    machineId: 'b2'.repeat(16),
  })
  const before = sectorsWritten(disk)
  const { disks } = await machine.useDisk()
  t.match(disks, [{ status: 'labelled', reason: /has the data of machine/ }, { status: 'used' }])
  t.equal(sectorsWritten(disk), before, 'nothing was written')
})

t.test('when the engine does not stop, the machine prepares no second disk', async (t) => {
  const disks = [makeEmptyDisk(t), makeEmptyDisk(t)]
  const machine = await new Machine(t, disks).join()
  machine.withoutEngine = async () => {
    throw new Error('docker.service does not stop')
  }
  const { problem, disks: reports } = await machine.useDisk()
  t.match(problem, /docker.service does not stop/)
  t.same(reports.map(({ status }) => status).toSorted(), ['empty', 'unusable'])
  t.notOk(isMounted(machine.pathOf('disk')))
  machine.cutPower()
  const after = await machine.boot()
  t.same(after.disks.map(({ status }) => status).toSorted(), ['empty', 'used'])
})

t.test(
  'a disk that is missing at one boot keeps its data, and no other disk replaces it',
  async (t) => {
    const { machine, disk } = makeUsedDisk(t)
    const { devices, host, member } = machine
    const empty = makeEmptyDisk(t)
    machine.devices = systemBlockDevices({ names: [empty.name] })
    const { disks: known } = await machine.boot()
    const bootCluster = member.clusterId
    t.equal(await hasLateDisk({ devices: machine.devices, host, bootCluster }, known), false)
    t.equal(await hasLateDisk({ devices, host, bootCluster }, known), true)

    machine.cutPower()
    await machine.join(member)
    const { problem } = await machine.useOwnDisk()
    t.match(problem, /the disk with its data is missing.*jangada machine admit \w{32} --disk$/)
    t.same((await machine.devices.list())[0]?.signatures, [], 'the empty disk stays empty')

    machine.cutPower()
    machine.devices = systemBlockDevices({ names: [empty.name, disk.name] })
    await machine.boot()
    t.equal(readFileSync(machine.pathOf('engine/volume'), 'utf8'), 'data of a container')
  },
)

t.test('a machine that finds both its disk and a copy of it uses neither', async (t) => {
  const { machine, disk } = makeUsedDisk(t)
  const copy = copyDisk(t, disk)
  machine.devices = systemBlockDevices({ names: [disk.name, copy.name] })
  t.match(await machine.boot(), { problem: /one of several disks with the data of this machine/ })
})

t.test('a damaged disk is reported, and another one can replace it', async (t) => {
  const { machine, disk } = makeUsedDisk(t)
  // The superblock stays, but all block group descriptors are destroyed.
  run(
    'dd',
    'if=/dev/urandom',
    `of=/dev/${disk.name}p3`,
    'bs=4096',
    'seek=1',
    'count=2000',
    'conv=nocreat',
  )
  t.match(await machine.boot(), { problem: /cannot be used/, disks: [{ status: 'labelled' }] })
  const empty = makeEmptyDisk(t)
  machine.devices = systemBlockDevices({ names: [disk.name, empty.name] })
  machine.cutPower()
  await machine.join()
  const { disks } = await machine.useDisk()
  t.match(disks, [{ status: 'labelled' }, { name: empty.name, status: 'used' }])
  machine.cutPower()
  t.match((await machine.boot()).disks, [{ status: 'labelled' }, { status: 'used' }])
})

const identityOf = (machine: Machine) => readIdentity(directoryDisk(machine.pathOf('state')))

/** Cuts the power and, unlike `cutPower`, also loses unsynced writes. The machine continues with the returned disk. */
function crash(t: Test, machine: Machine, disk: EmptyDisk): EmptyDisk {
  const copy = copyDisk(t, disk)
  machine.cutPower()
  machine.devices = systemBlockDevices({ names: [copy.name] })
  return copy
}

t.test('a new key survives a power cut right after the admission', async (t) => {
  const { machine, disk } = makeUsedDisk(t)
  await machine.join(machine.member)
  const identity = await identityOf(machine)
  await machine.useOwnDisk()
  crash(t, machine, disk)
  t.match(await machine.boot(), { problem: undefined })
  t.same(await identityOf(machine), identity)
})

t.test('the next boot completes an interrupted copy of a new key', async (t) => {
  const { machine } = makeUsedDisk(t)
  await machine.join(machine.member)
  const identity = await identityOf(machine)
  // Replace the key file with a directory, so that copying fails after other files have been replaced.
  const key = machine.pathOf('disk/state/machine-key.pem')
  machine.withoutEngine = async (work) => {
    rmSync(key)
    run('mkdir', key)
    await work().finally(() => run('rmdir', key))
  }
  t.match(await machine.useOwnDisk(), { problem: /cannot be used/ })
  machine.cutPower()
  t.match(await machine.boot(), { problem: undefined })
  t.same(await identityOf(machine), identity)
})

t.test(
  'with a new mainboard, a power cut after a certificate renewal does not lose the disk',
  async (t) => {
    const { machine, disk } = makeUsedDisk(t)
    const facts = await machine.host.facts()
    const uuid = '4c4c4544-0000-1000-8000-000000000001'
    const changed = { ...facts, uuid, macs: ['00:00:00:00:00:01', ...facts.macs] }
    machine.host = { ...machine.host, facts: async () => changed }
    await machine.boot()
    for (const step of ['--freeze', '--unfreeze']) run('fsfreeze', step, machine.pathOf('disk'))
    await writeCertificate(directoryDisk(machine.pathOf('state')), 'renewed')
    const copy = crash(t, machine, disk)
    // Simulate that the directory's block was written to the disk, while the new file's inode is only in the journal.
    const from = `/dev/${disk.name}p3`
    const to = `/dev/${copy.name}p3`
    const block = run('debugfs', '-R', 'bmap /state 0', from)
    run('dd', `if=${from}`, `of=${to}`, 'bs=4096', 'count=1', `skip=${block}`, `seek=${block}`)
    t.match(await machine.boot(), { problem: undefined })
    t.match(await identityOf(machine), { certificatePem: 'renewed' })
  },
)

t.test('a power cut does not leave a new key with the old certificate', async (t) => {
  const { machine } = makeUsedDisk(t)
  await machine.boot()
  const next = { ...(await identityOf(machine))!, privateKeyPem: 'key', certificatePem: 'new' }
  const state = directoryDisk(machine.pathOf('state'))
  const rename = state.rename.bind(state)
  state.rename = (from, to) =>
    to === 'machine-cert.pem' ? Promise.reject(new Error('the power is cut')) : rename(from, to)
  await t.rejects(writeIdentity(state, next), /the power is cut/)
  machine.cutPower()
  await machine.boot()
  t.same(await identityOf(machine), next)
})
