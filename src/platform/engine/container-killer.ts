/**
 * Kills containers without going through the Docker engine. It finds their processes in `/proc`. All work is
 * synchronous and in this thread, because the caller has no time to wait and memory may be short.
 */
import { closeSync, constants, openSync, readdirSync, readFileSync, writeSync } from 'node:fs'

export interface KernelAccess {
  /** The path of `/proc`. */
  readonly proc: string
  /** The path of the cgroup hierarchies. */
  readonly cgroups: string
  readonly kill: (pid: number, signal: string | number) => void
}

const realTree: KernelAccess = {
  proc: '/proc',
  cgroups: '/sys/fs/cgroup',
  kill: (pid, signal) => process.kill(pid, signal),
}

/**
 * The maximum number of search rounds in one `kill`. A process may fork while it is being killed, and the next round
 * finds the child. Processes that outlast all rounds are found by the next call of `kill`.
 */
const roundsMax = 5
/** A container id. Engines put the id into the name of each of the container's cgroups, whatever the parent cgroup. */
const idPattern = /[0-9a-f]{64}/

interface ContainerProcesses {
  readonly pids: number[]
  /** The container's cgroup v2 paths, relative to the cgroup v2 mount. */
  readonly unified: Set<string>
  /** The container's cgroup v1 freezer paths, relative to the freezer mount. */
  readonly freezer: Set<string>
}

export class ContainerKiller {
  readonly #tree: KernelAccess

  constructor(tree: KernelAccess = realTree) {
    this.#tree = tree
  }

  /**
   * Sends each container's `stopSignal` to its main process, as the engine does: a database stops its workers itself.
   * Without one, every process gets SIGTERM.
   */
  terminate(containers: readonly { readonly id: string; readonly stopSignal?: string }[]): void {
    const found = this.#find(containers.map(({ id }) => id))
    for (const { id, stopSignal } of containers) {
      const pids = found.get(id)?.pids ?? []
      if (stopSignal === undefined) this.#signal(pids, 'SIGTERM')
      else this.#signal(this.#withParentsOutside(pids), readSignal(stopSignal))
    }
  }

  /** The main process, and those that `exec` has started. */
  #withParentsOutside(pids: readonly number[]): readonly number[] {
    const inside = new Set(pids)
    return pids.filter((pid) => {
      const line = linesOf(`${this.#tree.proc}/${pid}/status`).find((each) =>
        each.startsWith('PPid:'),
      )
      return !inside.has(Number(line?.slice('PPid:'.length)))
    })
  }

  /** Kills every process of these containers. Returns the ids of the containers that had a process. */
  kill(ids: readonly string[]): ReadonlySet<string> {
    const killed = new Set<string>()
    for (let round = 0; round < roundsMax; round += 1) {
      const found = this.#find(ids)
      if (found.size === 0) break
      for (const [id, processes] of found) {
        killed.add(id)
        this.#killAll(processes)
      }
    }
    return killed
  }

  /**
   * Kills all processes in one step where the kernel supports it (`cgroup.kill`). Otherwise it freezes them,
   * so that none can fork, and kills them one by one.
   */
  #killAll({ pids, unified, freezer }: ContainerProcesses): void {
    const isKilled = [...unified].some((path) =>
      [this.#tree.cgroups, `${this.#tree.cgroups}/unified`].some((mount) =>
        tryWrite(`${mount}${path}/cgroup.kill`, '1'),
      ),
    )
    if (isKilled) return
    const states = [...freezer].map((path) => `${this.#tree.cgroups}/freezer${path}/freezer.state`)
    for (const state of states) tryWrite(state, 'FROZEN')
    this.#signal(pids, 'SIGKILL')
    for (const state of states) tryWrite(state, 'THAWED')
  }

  #signal(pids: readonly number[], signal: string | number): void {
    for (const pid of pids) {
      try {
        this.#tree.kill(pid, signal)
      } catch {
        // The process has ended meanwhile.
      }
    }
  }

  #find(ids: readonly string[]): ReadonlyMap<string, ContainerProcesses> {
    const wanted = new Set(ids)
    const found = new Map<string, ContainerProcesses>()
    for (const name of readdirSync(this.#tree.proc)) {
      if (!/^\d+$/.test(name)) continue
      for (const line of linesOf(`${this.#tree.proc}/${name}/cgroup`)) {
        const id = idPattern.exec(line)?.[0]
        if (id === undefined || !wanted.has(id)) continue
        const known = found.get(id) ?? { pids: [], unified: new Set(), freezer: new Set() }
        found.set(id, known)
        if (known.pids.at(-1) !== Number(name)) known.pids.push(Number(name))
        addCgroup(known, line, id)
      }
    }
    return found
  }
}

/**
 * Adds the cgroup whose name contains the id. `line` is `4:freezer:/docker/ID/inner`, or in version 2
 * `0::/docker/ID`.
 */
function addCgroup(found: ContainerProcesses, line: string, id: string): void {
  const [, controllers = '', path = ''] = /^\d+:([^:]*):(.*)$/.exec(line) ?? []
  const end = path.indexOf('/', path.indexOf(id))
  const cgroup = end < 0 ? path : path.slice(0, end)
  // This cgroup is outside the part of the hierarchy that this process can see.
  if (cgroup.includes('/..')) return
  if (controllers === '') found.unified.add(cgroup)
  else if (controllers.split(',').includes('freezer')) found.freezer.add(cgroup)
}

function linesOf(file: string): readonly string[] {
  try {
    return readFileSync(file, 'latin1').split('\n')
  } catch {
    // The process has ended meanwhile.
    return []
  }
}

function tryWrite(file: string, text: string): boolean {
  try {
    // Write-only and without O_CREAT: `cgroup.kill` cannot be read, and a missing file must not be created.
    const descriptor = openSync(file, constants.O_WRONLY)
    try {
      writeSync(descriptor, text)
    } finally {
      closeSync(descriptor)
    }
    return true
  } catch {
    return false
  }
}

/** Reads Docker's forms: `SIGINT`, `int`, `2` and `SIGRTMIN+3`. Its real-time signals are 34 to 64. */
function readSignal(text: string): string | number {
  const name = text.toUpperCase().replace(/^SIG/, '')
  const [, end, offset = '0'] = /^RT(MIN|MAX)([+-]\d+)?$/.exec(name) ?? []
  if (end !== undefined) return (end === 'MIN' ? 34 : 64) + Number(offset)
  return /^\d+$/.test(name) ? Number(name) : `SIG${name}`
}
