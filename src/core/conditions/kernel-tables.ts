/**
 * `PIDPressure`, `OpenFilesPressure`, `ConntrackPressure`, `SocketPressure` and `FileDescriptorPressure`: a table of
 * the kernel is nearly full. When it is full, programs cannot start a process, open a file or connect, even if
 * processor, memory and disk are free.
 */
import {
  type ActiveCondition,
  updateLevel,
  type LevelState,
  initialLevel,
  type Threshold,
} from './active-condition.ts'

/** The levels are in percent of the size of the table. */
export const tableThreshold: Threshold = {
  beginsAt: 90,
  endsBelow: 80,
  // A burst of connections may fill a table for a moment.
  beginsAfterMs: 10_000,
  endsAfterMs: 60_000,
}

/** How full a kernel table is. `ports/KernelTable` has this shape. */
export interface TableUse {
  readonly kind: 'processes' | 'open-files' | 'conntrack' | 'tcp-memory' | 'process-fds'
  readonly used: number
  readonly max: number
}

export interface TablesState {
  readonly levels: ReadonlyMap<TableUse['kind'], LevelState>
  readonly conditions: readonly ActiveCondition[]
}

export const initialKernelTablesState: TablesState = { levels: new Map(), conditions: [] }

const conditionTexts = {
  processes: {
    type: 'PIDPressure',
    reason: 'ProcessesUsedUp',
    text: ({ used, max }: TableUse, name: string) =>
      `${name} has ${used} processes and threads, and the kernel allows ${max}. At the limit no new process can start. ` +
      'Next: run "ps -eLo comm= | sort | uniq -c | sort -n" on that machine to find their programs; limit a unit ' +
      'with --pids-limit in its file',
  },
  'open-files': {
    type: 'OpenFilesPressure',
    reason: 'OpenFilesUsedUp',
    text: ({ used, max }: TableUse, name: string) =>
      `${name} has ${used} open files, and the kernel allows ${max}. At the limit no program can open another file. ` +
      `Next: run "sysctl -w fs.file-max=${2 * max}" on that machine; "lsof" lists the open files`,
  },
  conntrack: {
    type: 'ConntrackPressure',
    reason: 'ConnectionsUsedUp',
    text: ({ used, max }: TableUse, name: string) =>
      `the firewall of ${name} tracks ${used} connections, and its limit is ${max}. At the limit it drops new connections. ` +
      `Next: run "sysctl -w net.netfilter.nf_conntrack_max=${2 * max}" on that machine, and set the same value in /etc/sysctl.d`,
  },
  'tcp-memory': {
    type: 'SocketPressure',
    reason: 'SocketMemoryUsedUp',
    text: ({ used, max }: TableUse, name: string) =>
      `the TCP sockets of ${name} use ${used} pages of memory, and the kernel allows ${max}. At the limit it drops packets. ` +
      'Next: run "ss -tmp" on that machine to find the programs with full queues, or raise net.ipv4.tcp_mem',
  },
  'process-fds': {
    type: 'FileDescriptorPressure',
    reason: 'FileDescriptorsUsedUp',
    text: ({ used, max }: TableUse, name: string) =>
      `Jangada on ${name} has ${used} open files and sockets, and its limit is ${max}. At the limit it accepts no connections. ` +
      'Next: run "ss -tp | grep jangada" on that machine to find its clients, or raise LimitNOFILE= of jangada.service',
  },
} as const

/**
 * `name`: the machine's name in the message. A table that is missing in `tables` does not exist on the
 * machine, so its condition ends.
 */
export function updateKernelTables(
  previous: TablesState,
  tables: readonly TableUse[],
  nowMs: number,
  name: string,
): TablesState {
  const levels = new Map<TableUse['kind'], LevelState>()
  const conditions: ActiveCondition[] = []
  for (const table of tables) {
    const previousLevel = previous.levels.get(table.kind) ?? initialLevel
    const level = updateLevel(previousLevel, (100 * table.used) / table.max, tableThreshold, nowMs)
    levels.set(table.kind, level)
    if (!level.isHigh) continue
    const { type, reason, text } = conditionTexts[table.kind]
    const existing = previous.conditions.find((condition) => condition.type === type)
    conditions.push(existing ?? { type, reason, message: text(table, name) })
  }
  return { levels, conditions }
}
