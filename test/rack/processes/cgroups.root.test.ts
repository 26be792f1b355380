/** Finds, freezes, kills and removes cgroups, with each cgroup version that is mounted. */
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import {
  type CgroupLayout,
  cgroupDirs,
  createCgroups,
  innerCgroupDirs,
  isFrozen,
  withCgroups,
  killAll,
  machinesWithCgroups,
  processesIn,
  readCgroupLayout,
  removeCgroups,
  setFrozen,
} from '../../../rack/processes/cgroups.ts'
import { isAlive, startDetached } from '../../../rack/processes/processes.ts'
import { rackDependencies } from '../dependencies.ts'

const deps = rackDependencies()

/**
 * The cgroup versions that this kernel has mounted. In systemd's hybrid layout, version 2 is
 * mounted beside version 1, without controllers.
 */
async function possibleLayouts(): Promise<CgroupLayout[]> {
  const first = await readCgroupLayout()
  const mounts = await readFile('/proc/mounts', 'utf8')
  const unified = /^cgroup2 (\S+) /m.exec(mounts)?.[1]
  if (first.version === 2 || unified === undefined) return [first]
  return [first, { version: 2, root: unified }]
}

for (const layout of await possibleLayouts()) {
  await t.test(`a frozen machine is killed and removed, version ${layout.version}`, async (t) => {
    const rack = `g${process.pid}`
    const name = `${rack}-n1`
    t.teardown(async () => {
      await killAll(deps, layout, name)
      await removeCgroups(deps, layout, name)
    })
    await createCgroups(layout, name)
    const log = path.join(t.testdir(), 'log')
    const sleep = ['sh', '-c', 'sleep 1000 & sleep 1000']
    const parent = await startDetached(withCgroups(cgroupDirs(layout, name), sleep), log)
    while (processesIn(layout, name).length < 3) await new Promise(setImmediate)
    for (const dir of innerCgroupDirs(layout, name)) {
      await mkdir(dir, { recursive: true })
      await writeFile(path.join(dir, 'cgroup.procs'), String(parent.pid))
    }
    t.ok(processesIn(layout, name).includes(parent.pid), 'found in an inner cgroup too')
    t.same(await machinesWithCgroups(layout, rack), ['n1'])

    t.notOk(await isFrozen(layout, name))
    await setFrozen(deps, layout, name, true)
    t.ok(await isFrozen(layout, name))
    await setFrozen(deps, layout, name, false)
    t.notOk(await isFrozen(layout, name))

    // `docker pause` freezes a cgroup of its own, which does not thaw with the machine.
    const container = `${name}/container`
    await createCgroups(layout, container)
    for (const dir of cgroupDirs(layout, container))
      await writeFile(path.join(dir, 'cgroup.procs'), String(parent.pid))
    await setFrozen(deps, layout, container, true)
    await setFrozen(deps, layout, name, true)
    await killAll(deps, layout, name)
    t.notOk(await isAlive(parent))
    await removeCgroups(deps, layout, name)
    t.same(await machinesWithCgroups(layout, rack), [])
  })
}
