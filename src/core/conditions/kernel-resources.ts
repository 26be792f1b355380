/**
 * `PIDPressure`, `OpenFilesPressure`, `ConntrackPressure`, `SocketPressure` and `FileDescriptorPressure`: a kernel
 * resource is nearly exhausted. When it runs out, programs cannot start a process, open a file or connect, even if
 * processor, memory and disk are free. A full `/run` is such a resource too, and is reported as `DiskPressure`.
 */
import type { KernelResource } from '../../base/machines/usage.ts'
import {
  type ActiveCondition,
  updateLevel,
  type LevelState,
  findCondition,
  levelOf,
  type Threshold,
} from './active-condition.ts'

/** The levels are in percent of the limit of the resource. */
export const usageThreshold: Threshold = {
  beginsAt: 90,
  endsBelow: 80,
  // A burst of connections may exhaust a resource for a moment.
  beginsAfterMs: 10_000,
  endsAfterMs: 60_000,
}

export interface KernelResourcesState {
  readonly levels: ReadonlyMap<KernelResource['kind'], LevelState>
  readonly conditions: readonly ActiveCondition[]
}

export const initialKernelResourcesState = (
  known: readonly ActiveCondition[],
): KernelResourcesState => ({
  levels: new Map(),
  conditions: Object.values(conditionTexts).flatMap(({ reason }) =>
    known.filter((each) => each.reason === reason),
  ),
})

const conditionTexts = {
  processes: {
    type: 'PIDPressure',
    reason: 'ProcessesUsedUp',
    text: ({ used, max }: KernelResource, name: string) => ({
      message: `${name} has ${used} processes and threads, and the kernel allows ${max}. At the limit no new process can start`,
      remedy:
        'run "ps -eLo comm= | sort | uniq -c | sort -n" on that machine to find their programs; limit a unit ' +
        'with --pids-limit in its file',
    }),
  },
  'open-files': {
    type: 'OpenFilesPressure',
    reason: 'OpenFilesUsedUp',
    text: ({ used, max }: KernelResource, name: string) => ({
      message: `${name} has ${used} open files, and the kernel allows ${max}. At the limit no program can open another file`,
      remedy: `run "sysctl -w fs.file-max=${2 * max}" on that machine; "lsof" lists the open files`,
    }),
  },
  conntrack: {
    type: 'ConntrackPressure',
    reason: 'ConnectionsUsedUp',
    text: ({ used, max }: KernelResource, name: string) => ({
      message: `the firewall of ${name} tracks ${used} connections, and its limit is ${max}. At the limit it drops new connections`,
      remedy: `run "sysctl -w net.netfilter.nf_conntrack_max=${2 * max}" on that machine, and set the same value in /etc/sysctl.d`,
    }),
  },
  'tcp-memory': {
    type: 'SocketPressure',
    reason: 'SocketMemoryUsedUp',
    text: ({ used, max }: KernelResource, name: string) => ({
      message: `the TCP sockets of ${name} use ${used} pages of memory, and the kernel allows ${max}. At the limit it drops packets`,
      remedy:
        'run "ss -tmp" on that machine to find the programs with full queues, or raise net.ipv4.tcp_mem',
    }),
  },
  'process-fds': {
    type: 'FileDescriptorPressure',
    reason: 'FileDescriptorsUsedUp',
    text: ({ used, max }: KernelResource, name: string) => ({
      message: `Jangada on ${name} has ${used} open files and sockets, and its limit is ${max}. At the limit it accepts no connections`,
      remedy:
        'run "ss -tp | grep jangada" on that machine to find its clients, or raise LimitNOFILE= of jangada.service',
    }),
  },
  'run-directory': {
    type: 'DiskPressure',
    reason: 'RunDirectoryFull',
    text: ({ used, max }: KernelResource, name: string) => ({
      message: `${Math.floor((100 * used) / max)} % of /run on ${name} is in use. When it is full, no container can start`,
      remedy: 'run "du -xsh /run/*" and "df -i /run" on that machine, and delete files',
    }),
  },
} as const

/**
 * `name`: the machine's name in the message. A resource that is missing in `resources` does not exist on the
 * machine, so its condition ends.
 */
export function updateKernelResources(
  previous: KernelResourcesState,
  resources: readonly KernelResource[],
  nowMs: number,
  name: string,
): KernelResourcesState {
  const levels = new Map<KernelResource['kind'], LevelState>()
  const conditions: ActiveCondition[] = []
  for (const resource of resources) {
    const { type, reason, text } = conditionTexts[resource.kind]
    const existing = findCondition(previous.conditions, type)
    const previousLevel = previous.levels.get(resource.kind) ?? levelOf(existing)
    const level = updateLevel(
      previousLevel,
      (100 * resource.used) / resource.max,
      usageThreshold,
      nowMs,
    )
    levels.set(resource.kind, level)
    if (!level.isHigh) continue
    conditions.push(existing ?? { type, reason, ...text(resource, name) })
  }
  return { levels, conditions }
}
