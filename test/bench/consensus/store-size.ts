/**
 * Compares Jangada and etcd after a million durable puts: the memory of each member, the size of its data on
 * disk, and the bytes that it has written. Keys, values, hosts and load generator are those of the bench
 * `consensus`.
 */
import type { Rack } from '../../../rack/rack.ts'
import { type Figure, median, singleFigure } from '../figures.ts'
import { withRack } from '../rack.ts'
import type { StoreName } from './load-request.ts'
import { members, type RunningStore, startStore, stopJangada } from './stores.ts'
import { etcdPrograms } from '../debian-programs.ts'

const clients = 64
const roundsMax = 60
const names = ['jangada', 'etcd'] as const

export interface StoreSizeOptions {
  readonly puts: number
  /** The number of different keys. */
  readonly keys: number
  /** The puts are counted after each round of this duration. */
  readonly roundSeconds: number
}

export interface MemberUsage {
  readonly residentMb: number
  readonly diskMb: number
  /** The data that the process has written to disk since it started. */
  readonly writtenMb: number
}

export interface StoreSizeReport {
  readonly puts: Readonly<Record<StoreName, number>>
  readonly before: Readonly<Record<StoreName, readonly MemberUsage[]>>
  readonly after: Readonly<Record<StoreName, readonly MemberUsage[]>>
}

export async function benchStoreSize(
  options: StoreSizeOptions,
  progress: (line: string) => void,
): Promise<StoreSizeReport> {
  await etcdPrograms()
  return withRack({ hosts: members.length + 1, clusterHosts: members }, async (rack) => {
    await stopJangada(rack)
    const report = { puts: {}, before: {}, after: {} } as Record<string, Record<string, unknown>>
    for (const name of names) {
      const store = await startStore(rack, name, 'plain')
      try {
        report['before']![name] = await readUsage(rack, store)
        report['puts']![name] = await put(store, options, progress)
        report['after']![name] = await readUsage(rack, store)
      } finally {
        await store.stop()
      }
    }
    return report as unknown as StoreSizeReport
  })
}

/** Writes at least `puts` keys in large transactions, the fastest way for both systems. */
async function put(
  store: RunningStore,
  { puts, keys, roundSeconds }: StoreSizeOptions,
  progress: (line: string) => void,
): Promise<number> {
  let written = 0
  for (let seed = 1; written < puts; seed += 1) {
    if (seed > roundsMax) throw new Error(`${store.name} accepted only ${written} puts`)
    const loads = [{ kind: 'batch', clients, seconds: roundSeconds }] as const
    const report = await store.load({ seed, keyCount: keys, loads })
    written += Math.round((report.loadResults[0]?.perSecond ?? 0) * roundSeconds)
    progress(`${store.name}: ${written} puts`)
  }
  return written
}

const readUsage = (rack: Rack, store: RunningStore): Promise<MemberUsage[]> =>
  Promise.all(
    members.map(async (host) => {
      const pid = await rack.servicePid(host, store.service)
      const read = (file: string) => rack.sh(host, ['cat', `/proc/${pid}/${file}`])
      const resident = Number(/^VmRSS:\s+(\d+) kB$/m.exec(await read('status'))?.[1])
      const written = Number(/^write_bytes: (\d+)$/m.exec(await read('io'))?.[1])
      const disk = await rack.sh(host, ['du', '-s', '--block-size=1', store.directory])
      return {
        residentMb: (resident * 1024) / 1e6,
        diskMb: Number.parseInt(disk, 10) / 1e6,
        writtenMb: written / 1e6,
      }
    }),
  )

/** Each value is in MB, and is the median of the three members. */
function rowsOf({ puts, before, after }: StoreSizeReport) {
  const medianOf = (name: StoreName, field: keyof MemberUsage, from = after): number =>
    median(from[name].map((usage) => usage[field]))
  const row = (what: string, value: (name: StoreName) => number) => ({
    what,
    jangada: value('jangada'),
    etcd: value('etcd'),
  })
  const written = (name: StoreName): number =>
    medianOf(name, 'writtenMb') - medianOf(name, 'writtenMb', before)
  return [
    row('memory, before', (name) => medianOf(name, 'residentMb', before)),
    row('memory, after', (name) => medianOf(name, 'residentMb')),
    row('on disk, after', (name) => medianOf(name, 'diskMb')),
    row('written, per million puts', (name) => written(name) / (puts[name] / 1e6)),
  ]
}

export function storeSizeLines(report: StoreSizeReport): string[] {
  const formatCell = (number: number): string => number.toFixed(1).padStart(10)
  return [
    `${'MB PER MEMBER'.padEnd(36)}${'JANGADA'.padStart(10)}${'ETCD'.padStart(10)}${'RATIO'.padStart(8)}`,
    ...rowsOf(report).map(
      ({ what, jangada, etcd }) =>
        `${what.padEnd(36)}${formatCell(jangada)}${formatCell(etcd)}${(jangada / etcd).toFixed(2).padStart(8)}`,
    ),
    `puts: ${names.map((name) => `${name} ${report.puts[name]}`).join(', ')}`,
  ]
}

export const storeSizeFigures = (report: StoreSizeReport): Figure[] =>
  rowsOf(report).flatMap(({ what, jangada, etcd }) => [
    singleFigure(what, 'MB', jangada),
    singleFigure(`${what}: ratio to etcd`, 'x', jangada / etcd),
  ])
