/**
 * Manages the cgroups of a rack. Each machine has one directory in every cgroup v1 hierarchy, or a single cgroup v2
 * directory. The rack uses these cgroups to find, freeze and kill all processes of a machine, even after the rack's own
 * process has crashed.
 */
import { existsSync } from 'node:fs'
import { mkdir, readFile, readdir, rmdir, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { listKernelDirectories, readKernelFile } from './kernel-files.ts'
import { type ProcessRef, isAlive, killNow, processRef } from './processes.ts'
import { type RackDependencies, orUndefined, rackError, until } from '../until.ts'

export interface Hierarchy {
  /** The mount point outside the hosts. */
  readonly root: string
  /** The mount options inside a host: `memory`, `cpu,cpuacct`, `none,name=systemd`. */
  readonly options: string
}

export type CgroupLayout =
  | {
      readonly version: 1
      readonly hierarchies: readonly Hierarchy[]
      /** The cgroup v2 mount point in the hybrid layout. systemd tracks the processes of its units there. */
      readonly unified?: string
    }
  | { readonly version: 2; readonly root: string }

const killTimeoutMs = 20_000
const removeTimeoutMs = 10_000
/**
 * The greatest depth to search. Cgroups of containers are a few levels deep, so a deeper tree does not belong
 * to the rack.
 */
const depthMax = 32
const moveRoundsMax = 100

export async function readCgroupLayout(): Promise<CgroupLayout> {
  const [mounts, own] = await Promise.all([
    readFile('/proc/self/mountinfo', 'utf8'),
    readFile('/proc/self/cgroup', 'utf8'),
  ])
  return parseCgroupLayout(mounts, own)
}

/**
 * Parses the texts of /proc/self/mountinfo and /proc/self/cgroup. A machine with both versions (systemd's
 * hybrid layout) counts as version 1, as in Docker. Throws `JGD_RACK` if the machine has no cgroups.
 */
export function parseCgroupLayout(mountinfo: string, cgroup: string): CgroupLayout {
  const mounts = mountinfo.split('\n').flatMap((line) => {
    const [mountFields = '', fileSystemFields = ''] = line.split(' - ')
    const [type = '', , options = ''] = fileSystemFields.split(' ')
    const root = mountFields.split(' ')[4] ?? ''
    return type.startsWith('cgroup') ? [{ type, root, options: new Set(options.split(',')) }] : []
  })
  const hierarchies = cgroup.split('\n').flatMap((line): Hierarchy[] => {
    const controllers = line.split(':')[1] ?? ''
    if (controllers === '') return []
    const names = controllers.split(',')
    const mount = mounts.find(
      ({ type, options }) => type === 'cgroup' && names.every((name) => options.has(name)),
    )
    const options = controllers.startsWith('name=') ? `none,${controllers}` : controllers
    return mount === undefined ? [] : [{ root: mount.root, options }]
  })
  const unified = mounts.find(({ type }) => type === 'cgroup2')
  if (hierarchies.length > 0) {
    return { version: 1, hierarchies, ...(unified !== undefined && { unified: unified.root }) }
  }
  if (unified !== undefined) return { version: 2, root: unified.root }
  throw rackError(
    'no cgroups are mounted',
    'Mount /sys/fs/cgroup; systemd mounts it automatically.',
  )
}

export function cgroupRoots(layout: CgroupLayout): string[] {
  if (layout.version === 2) return [layout.root]
  const roots = layout.hierarchies.map(({ root }) => root)
  return layout.unified === undefined ? roots : [...roots, layout.unified]
}

export const cgroupDirs = (layout: CgroupLayout, name: string): string[] =>
  cgroupRoots(layout).map((root) => path.join(root, name))

/** The arguments that tell the host's boot script which hierarchies to mount. */
export function hierarchyArguments(layout: CgroupLayout): string[] {
  if (layout.version === 2) return ['v2']
  const words = layout.hierarchies.map(({ root, options }) => `${path.basename(root)}:${options}`)
  return layout.unified === undefined ? words : [...words, 'unified:v2']
}

/**
 * Enables all controllers for the children of the root cgroup. In version 2, a host gets only the controllers that
 * the root enables, and systemd enables most of them. The rack does not disable them again, because other programs
 * may have come to rely on them.
 */
export async function enableControllers(layout: CgroupLayout): Promise<void> {
  if (layout.version === 1) return
  await emptyContainerRoot(layout.root)
  const controllers = await readFile(path.join(layout.root, 'cgroup.controllers'), 'utf8')
  // Write one controller at a time: if the kernel refuses one, the others are still enabled.
  for (const controller of controllers.trim().split(' ')) {
    const file = path.join(layout.root, 'cgroup.subtree_control')
    await orUndefined(writeFile(file, `+${controller}`))
  }
}

/**
 * In a container, the root of the tree is an ordinary cgroup, which cannot enable controllers while it has processes. So
 * this function moves them to a child, as systemd would. Only the kernel's real root has no `cgroup.type`.
 */
async function emptyContainerRoot(root: string): Promise<void> {
  if (!existsSync(path.join(root, 'cgroup.type'))) return
  const child = path.join(root, 'init.scope')
  await mkdir(child, { recursive: true })
  // A process may fork before it is moved.
  for (let round = 0; round < moveRoundsMax; round += 1) {
    const procs = await readFile(path.join(root, 'cgroup.procs'), 'utf8')
    const pids = procs.split('\n').filter((line) => Number(line) > 0)
    if (pids.length === 0) return
    for (const pid of pids) await orUndefined(writeFile(path.join(child, 'cgroup.procs'), pid))
  }
}

export async function createCgroups(layout: CgroupLayout, name: string): Promise<void> {
  await Promise.all(cgroupDirs(layout, name).map((dir) => mkdir(dir, { recursive: true })))
  if (layout.version === 2) return
  await Promise.all(layout.hierarchies.map((hierarchy) => prepareCgroup(hierarchy, name)))
}

/**
 * Gives a cgroup `factor` times the processor time of other cgroups under contention. This is best effort, so a
 * missing cpu controller is not an error.
 */
export async function raiseCpuWeight(
  layout: CgroupLayout,
  name: string,
  factor: number,
): Promise<void> {
  if (layout.version === 2) {
    await orUndefined(writeFile(path.join(layout.root, name, 'cpu.weight'), String(100 * factor)))
    return
  }
  const hierarchy = layout.hierarchies.find(({ options }) => options.split(',').includes('cpu'))
  if (hierarchy === undefined) return
  await orUndefined(writeFile(path.join(hierarchy.root, name, 'cpu.shares'), String(1024 * factor)))
}

/**
 * Prepares a cgroup of version 1. An empty cpuset accepts no process, and the memory controller is not
 * hierarchical by default.
 */
async function prepareCgroup({ root, options }: Hierarchy, name: string): Promise<void> {
  const controllers = options.split(',')
  if (controllers.includes('cpuset')) {
    for (const file of ['cpuset.cpus', 'cpuset.mems']) {
      await writeFile(path.join(root, name, file), await readFile(path.join(root, file)))
    }
    await writeFile(path.join(root, name, 'cgroup.clone_children'), '1')
  }
  if (controllers.includes('memory')) {
    await orUndefined(writeFile(path.join(root, name, 'memory.use_hierarchy'), '1'))
  }
}

/**
 * Wraps `argv` so that it runs in the cgroups `dirs`. nsenter does not join cgroups. Without this wrapper, a
 * program that was started from outside would continue to run in a frozen host.
 */
export function withCgroups(dirs: readonly string[], argv: readonly string[]): string[] {
  const script =
    'n=$1; shift; while [ "$n" -gt 0 ]; do echo $$ >"$1/cgroup.procs" || exit 125; ' +
    'shift; n=$((n - 1)); done; exec "$@"'
  return ['sh', '-c', script, 'join', String(dirs.length), ...dirs, ...argv]
}

/**
 * The cgroups in which the programs of a host run. In version 2, a cgroup cannot hold both processes and
 * child cgroups with controllers, so the processes are in `init.scope`, the cgroup of systemd itself.
 */
export const innerCgroupDirs = (layout: CgroupLayout, name: string): string[] =>
  cgroupDirs(layout, name).map((dir) => (layout.version === 2 ? path.join(dir, 'init.scope') : dir))

/** All processes in the cgroups of `name`, including those of its containers. */
export function processesIn(layout: CgroupLayout, name: string): number[] {
  const pids = new Set<number>()
  for (const dir of cgroupTrees(layout, name)) {
    const procs = readKernelFile(path.join(dir, 'cgroup.procs'))
    for (const line of procs.split('\n')) if (Number(line) > 0) pids.add(Number(line))
  }
  return [...pids]
}

const cgroupTrees = (layout: CgroupLayout, name: string): string[] =>
  cgroupDirs(layout, name).flatMap((top) => cgroupTree(top))

/** `top` and every directory below it, parents first. Empty when `top` does not exist. */
function cgroupTree(top: string, depth = 0): string[] {
  if (depth > depthMax) return []
  const children = listKernelDirectories(top)
  if (children === undefined) return []
  return [top, ...children.flatMap((child) => cgroupTree(path.join(top, child), depth + 1))]
}

/** Freezes or thaws the whole machine in one step, and resolves when this is complete. */
export async function setFrozen(
  deps: RackDependencies,
  layout: CgroupLayout,
  name: string,
  frozen: boolean,
): Promise<void> {
  const file = freezerFile(layout, name)
  const [frozenWord, thawedWord] = layout.version === 2 ? ['1', '0'] : ['FROZEN', 'THAWED']
  const word = frozen ? frozenWord : thawedWord
  await writeFile(file, word)
  await until(
    deps.clock,
    { what: `${name} is ${frozen ? 'frozen' : 'thawed'}`, timeoutMs: 10_000, pollMs: 5 },
    async () => {
      if ((await isFrozen(layout, name)) === frozen) return true
      // Version 1 may stay in the state FREEZING when a process forks meanwhile. Writing again completes the freeze.
      await writeFile(file, word)
      return undefined
    },
  )
}

function freezerFile(layout: CgroupLayout, name: string): string {
  if (layout.version === 2) return path.join(layout.root, name, 'cgroup.freeze')
  const freezer = layout.hierarchies.find(({ options }) => options.split(',').includes('freezer'))
  if (freezer === undefined) throw rackError('this kernel has no freezer cgroup')
  return path.join(freezer.root, name, 'freezer.state')
}

export async function isFrozen(layout: CgroupLayout, name: string): Promise<boolean> {
  if (layout.version === 1) {
    return (await orUndefined(readFile(freezerFile(layout, name), 'utf8')))?.trim() === 'FROZEN'
  }
  const events = path.join(layout.root, name, 'cgroup.events')
  return /^frozen 1$/m.test((await orUndefined(readFile(events, 'utf8'))) ?? '')
}

/**
 * Kills all processes in the cgroups and resolves when none is left. `first` is killed before all others. For
 * a host, `first` is its init process, whose exit kills the whole pid namespace in one step.
 */
export async function killAll(
  deps: RackDependencies,
  layout: CgroupLayout,
  name: string,
  first?: ProcessRef,
): Promise<void> {
  if (first !== undefined) killNow(first.pid)
  const killed = new Map([[first?.pid, first]])
  const sweep = async (): Promise<true | undefined> => {
    const pids = processesIn(layout, name)
    if (pids.length === 0) {
      // A dying process leaves its cgroup before it is dead.
      const alive = await Promise.all([...killed.values()].map(isAlive))
      return alive.includes(true) ? undefined : true
    }
    for (const pid of pids) {
      if (!killed.has(pid)) killed.set(pid, await processRef(pid))
    }
    for (const pid of pids) killNow(pid)
    // In version 1 a frozen process dies only when it is thawed. SIGKILL is pending, so the process runs no more code.
    // A paused container does not thaw with its machine.
    if (layout.version === 1) {
      for (const dir of cgroupTree(path.dirname(freezerFile(layout, name))))
        await orUndefined(writeFile(path.join(dir, 'freezer.state'), 'THAWED'))
    }
    return undefined
  }
  await until(
    deps.clock,
    { what: `all processes of ${name} are dead`, timeoutMs: killTimeoutMs, pollMs: 5 },
    sweep,
  )
}

/**
 * Removes the cgroups, which must have no processes. A cgroup may stay busy for a moment, so the removal is
 * retried.
 */
export async function removeCgroups(
  deps: RackDependencies,
  layout: CgroupLayout,
  name: string,
): Promise<void> {
  const wait = { what: `the cgroups of ${name} are removed`, timeoutMs: removeTimeoutMs }
  await until(deps.clock, wait, async () => {
    const dirs = cgroupTrees(layout, name).toReversed()
    for (const dir of dirs) await orUndefined(rmdir(dir))
    return dirs.length === 0 ? true : undefined
  })
}

/** The machines of `rack` that have a cgroup, regardless of the state files. */
export async function machinesWithCgroups(layout: CgroupLayout, rack: string): Promise<string[]> {
  const names = new Set<string>()
  for (const root of cgroupRoots(layout)) {
    for (const entry of (await orUndefined(readdir(root))) ?? []) {
      if (entry.startsWith(`${rack}-`)) names.add(entry.slice(rack.length + 1))
    }
  }
  return [...names].toSorted()
}
