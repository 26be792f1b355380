/**
 * Compares durable writes and linearizable reads of Jangada and etcd on three nodes, with the same
 * hosts, disks, network, load generator, clients, keys and values. The two systems take turns for
 * several runs.
 */
import type { Rack } from '../../../rack/rack.ts'
import { type Figure, median, singleFigure } from '../figures.ts'
import { withRack } from '../rack.ts'
import type { LoadResult } from './load.ts'
import { batchKeys, type LoadKind, type StoreName } from './load-request.ts'
import { members, type Security, startStore, stopJangada } from './stores.ts'
import { etcdPrograms } from '../debian-programs.ts'

export interface ConsensusRow {
  readonly security: Security
  readonly kind: LoadKind
  readonly clients: number
  /** Medians of the runs; `refused` is the sum of all runs. */
  readonly jangada: LoadResult
  readonly etcd: LoadResult
  /** The median throughput ratio of the runs. Above 1, Jangada is faster. */
  readonly ratio: number
}

export interface ConsensusOptions {
  readonly runs: number
  readonly seconds: number
  readonly clients: readonly number[]
  /** The number of different keys. */
  readonly keys: number
  /** The duration of each round of puts before the measurements. */
  readonly warmUpSeconds: number
}

export interface ConsensusReport {
  readonly rows: readonly ConsensusRow[]
  /**
   * Keyed by store: the number of acknowledged keys that were missing after all three members were
   * killed and restarted.
   */
  readonly lost: Readonly<Record<StoreName, number>>
  /** Keyed by store: the number of keys whose write was acknowledged. */
  readonly acknowledged: Readonly<Record<StoreName, number>>
}

/** The number of clients that write batches. Batches are measured only with this number. */
const batchClients = 64
const securities = ['plain', 'tls'] as const
const names = ['jangada', 'etcd'] as const

interface CaseResults {
  readonly results: LoadResult[]
}

export async function benchConsensus(
  options: ConsensusOptions,
  progress: (line: string) => void,
): Promise<ConsensusReport> {
  // Download etcd first, so that a failure is reported before the test cluster (the rack) is built.
  await etcdPrograms()
  return withRack({ hosts: members.length + 1, clusterHosts: members }, async (rack) => {
    await stopJangada(rack)
    const resultsByCase = new Map<string, CaseResults>()
    const acknowledged = { jangada: new Set<number>(), etcd: new Set<number>() }
    const lost = { jangada: 0, etcd: 0 }
    for (let run = 1; run <= options.runs; run += 1) {
      for (const security of securities) {
        for (const name of names) {
          progress(`run ${run} of ${options.runs}: ${name}, ${security}`)
          const written = acknowledged[name]
          const isLast = run === options.runs && security === 'tls'
          // etcd starts with an empty directory each time, so its earlier keys are gone on purpose.
          if (name === 'etcd') written.clear()
          const outcome = await runOnce(rack, name, security, {
            ...options,
            seed: run,
            isLast,
            written,
          })
          lost[name] += outcome.lost
          for (const [caseKey, result] of outcome.results) {
            const caseResults = resultsByCase.get(`${name} ${caseKey}`) ?? { results: [] }
            caseResults.results.push(result)
            resultsByCase.set(`${name} ${caseKey}`, caseResults)
          }
        }
      }
    }
    const rows = securities.flatMap((security) =>
      loadsOf(options).map((load) => rowOf(resultsByCase, { security, ...load })),
    )
    const counted = { jangada: acknowledged.jangada.size, etcd: acknowledged.etcd.size }
    return { rows, lost, acknowledged: counted }
  })
}

interface RunOptions extends ConsensusOptions {
  readonly seed: number
  readonly isLast: boolean
  /** The numbers of the keys with an acknowledged put. */
  readonly written: Set<number>
}

async function runOnce(
  rack: Rack,
  name: StoreName,
  security: Security,
  options: RunOptions,
): Promise<{ readonly results: ReadonlyMap<string, LoadResult>; readonly lost: number }> {
  const { seconds, seed, keys } = options
  const store = await startStore(rack, name, security)
  try {
    // First write all keys, so that reads find them and the code is already compiled.
    await fill(store, options)
    const loads = loadsOf(options).map((load) => ({ ...load, seconds }))
    const { loadResults, acknowledged } = await store.load({ seed, keyCount: keys, loads })
    for (const key of acknowledged) options.written.add(key)
    const results = new Map(
      loads.map(({ kind, clients }, at) => [
        caseKeyOf({ security, kind, clients }),
        loadResults[at]!,
      ]),
    )
    return { results, lost: options.isLast ? await countLost(store, options) : 0 }
  } finally {
    await store.stop()
  }
}

type Store = Awaited<ReturnType<typeof startStore>>
const fillClients = 64
const fillSecondsMax = 60

async function fill(
  store: Store,
  { keys, written, seed, warmUpSeconds }: RunOptions,
): Promise<void> {
  // The first round always runs: each start is a new process, whose code is not compiled yet.
  const isDone = (seconds: number): boolean => seconds > 0 && written.size >= keys
  for (let seconds = 0; seconds < fillSecondsMax && !isDone(seconds); seconds += warmUpSeconds) {
    const loads = [{ kind: 'put', clients: fillClients, seconds: warmUpSeconds }] as const
    const { acknowledged } = await store.load({
      seed: seed * 1000 + seconds,
      keyCount: keys,
      loads,
    })
    for (const key of acknowledged) written.add(key)
  }
}

async function countLost(store: Store, { keys, written }: RunOptions): Promise<number> {
  await store.killAllAndRestart()
  const { missing } = await store.load({
    seed: 0,
    keyCount: keys,
    loads: [],
    keysToRead: [...written],
  })
  return missing.length
}

function loadsOf({ clients }: ConsensusOptions): readonly Omit<LoadCase, 'security'>[] {
  const casesFor = (kind: LoadKind) => clients.map((count) => ({ kind, clients: count }))
  return [...casesFor('put'), { kind: 'batch', clients: batchClients }, ...casesFor('read')]
}

interface LoadCase {
  readonly security: Security
  readonly kind: LoadKind
  readonly clients: number
}

const caseKeyOf = ({ security, kind, clients }: LoadCase): string =>
  `${security} ${kind} ${clients}`

function rowOf(resultsByCase: ReadonlyMap<string, CaseResults>, loadCase: LoadCase): ConsensusRow {
  const resultsOf = (name: StoreName): readonly LoadResult[] =>
    resultsByCase.get(`${name} ${caseKeyOf(loadCase)}`)?.results ?? []
  const jangada = resultsOf('jangada')
  const etcd = resultsOf('etcd')
  const ratios = jangada.map(({ perSecond }, at) => perSecond / (etcd[at]?.perSecond ?? NaN))
  return { ...loadCase, jangada: medians(jangada), etcd: medians(etcd), ratio: median(ratios) }
}

const medians = (results: readonly LoadResult[]): LoadResult => ({
  perSecond: median(results.map(({ perSecond }) => perSecond)),
  p50Ms: median(results.map(({ p50Ms }) => p50Ms)),
  p99Ms: median(results.map(({ p99Ms }) => p99Ms)),
  refused: results.reduce((sum, { refused }) => sum + refused, 0),
})

export function consensusLines({ rows, lost, acknowledged }: ConsensusReport): string[] {
  const head = `${'WHAT'.padEnd(24)}${'JANGADA/s'.padStart(10)}${'p50'.padStart(8)}${'p99'.padStart(9)}`
  const etcdHead = `${'ETCD/s'.padStart(11)}${'p50'.padStart(8)}${'p99'.padStart(9)}${'RATIO'.padStart(8)}`
  const formatResult = ({ perSecond, p50Ms, p99Ms }: LoadResult): string =>
    `${perSecond.toFixed(0).padStart(10)}${p50Ms.toFixed(2).padStart(8)}${p99Ms.toFixed(2).padStart(9)}`
  const lines = rows.map(({ security, kind, clients, jangada, etcd, ratio }) => {
    const name = kind === 'batch' ? `put x ${batchKeys}` : kind
    const what = `${security} ${name}, ${clients} client${clients === 1 ? '' : 's'}`.padEnd(24)
    const refused = jangada.refused + etcd.refused
    const note = refused === 0 ? '' : `  (refused: ${jangada.refused}, ${etcd.refused})`
    return `${what}${formatResult(jangada)} ${formatResult(etcd)}${ratio.toFixed(2).padStart(8)}${note}`
  })
  const losses = names.map(
    (name) => `${name}: ${lost[name]} of ${acknowledged[name]} acknowledged keys`,
  )
  return [
    `${head}${etcdHead}`,
    ...lines,
    `lost after all three members were killed: ${losses.join('; ')}`,
  ]
}

export function consensusFigures({ rows, lost }: ConsensusReport): Figure[] {
  const figures = rows.flatMap(({ security, kind, clients, jangada, ratio }) => {
    const name = `${security} ${kind}, ${clients} client${clients === 1 ? '' : 's'}`
    const goal = kind === 'put' && clients === 1 ? 1 : Infinity
    return [
      singleFigure(`${name}: keys per second`, '', jangada.perSecond),
      singleFigure(`${name}: time, ratio to etcd`, 'x', 1 / ratio, goal),
    ]
  })
  return [...figures, singleFigure('keys lost after all members were killed', '', lost.jangada, 0)]
}
