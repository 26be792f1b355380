/**
 * `npm run bench -- NAME` measures Jangada. It compares the results with goals, or with another
 * system in the same run.
 */
import { appendFile, writeFile } from 'node:fs/promises'
import { cpus, loadavg } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { describeError } from '../../src/base/errors.ts'
import { runOrThrow } from '../../src/tools/rack/processes/processes.ts'
import { benchStability } from './stability.ts'
import { benchBoot } from './boot/boot.ts'
import { benchPowerOn } from './boot/power-on.ts'
import { benchCompose } from './compose.ts'
import { benchConsensus, consensusLines } from './consensus/consensus.ts'
import { benchStoreSize, storeSizeLines } from './consensus/store-size.ts'
import { benchDashboard } from './dashboard/main.ts'
import { benchEtcdApi } from './etcd-api/etcd-api.ts'
import { benchFailover, benchFailoverAgainst } from './failover.ts'
import { benchFootprint } from './footprint.ts'
import { type Figure, figureLines } from './figures.ts'
import { benchJobRows } from './jobs.ts'
import { benchPeople } from './jobs-people.ts'
import { benchLeaderLoss } from './leader-loss.ts'
import { loadKinds } from './overload/load-request.ts'
import { benchOverload } from './overload/overload.ts'
import { benchPorts } from './ports.ts'
import { buildBinary } from './rack.ts'
import { benchSchedule } from './schedule/schedule.ts'
import { type RunInfo, idleClusterPage } from './settled/page.ts'
import { benchSettled } from './settled/settled.ts'

const repository = path.join(import.meta.dirname, '../..')
const usage = `usage: npm run bench -- failover [--cuts N] [--swarm-cuts N | --baseline BINARY] [--json]
       npm run bench -- compose [--runs N] [--json]
       npm run bench -- dashboard [--only logs] [--runs N] [--json]
       npm run bench -- jobs [--only rows|people] [--rows N] [--json]
       npm run bench -- ports [--runs N] [--json]
       npm run bench -- boot [--only dhcp] [--runs N] [--json]
       npm run bench -- power-on [--runs N] [--baseline CHECKOUT] [--json]
       npm run bench -- footprint [--json]
       npm run bench -- leader-loss [--cuts N] [--json]
       npm run bench -- stability [--minutes N] [--json]
       npm run bench -- overload [--seconds N] [--loads idle,status,…] [--baseline BINARY] [--json]
       npm run bench -- consensus [--peer etcd] [--runs N] [--seconds N] [--clients 1,64,…] [--json]
       npm run bench -- etcd-api [--runs N] [--seconds N] [--json]
       npm run bench -- store-size [--peer etcd] [--puts N] [--json]
       npm run bench -- settled [--units N] [--seconds N] [--changes N] [--out FILE] [--json]
       npm run bench -- schedule [--sizes 1000,10000,…] [--seed S] [--runs N] [--out FILE] [--picture FILE] [--json]`

const options = {
  json: { type: 'boolean', default: false },
  cuts: { type: 'string', default: '20' },
  'swarm-cuts': { type: 'string', default: '0' },
  baseline: { type: 'string' },
  loads: { type: 'string', default: loadKinds.join() },
  minutes: { type: 'string', default: '10' },
  puts: { type: 'string', default: '1000000' },
  rows: { type: 'string', default: '1000' },
  peer: { type: 'string', default: 'etcd' },
  runs: { type: 'string', default: '3' },
  seconds: { type: 'string' },
  units: { type: 'string', default: '1000' },
  changes: { type: 'string', default: '20' },
  clients: { type: 'string', default: '1,64,256,1000' },
  sizes: { type: 'string', default: '100000' },
  seed: { type: 'string', default: '1' },
  only: { type: 'string' },
  out: { type: 'string' },
  picture: { type: 'string' },
} as const

/** The results of a bench: as data for programs, and as lines for users. */
interface BenchResult {
  readonly data: object
  readonly lines: readonly string[]
}

/** Reports the progress on standard error, separate from the results. */
const printProgress = (line: string): void => void process.stderr.write(`${line}\n`)

async function measure(
  words: readonly string[],
): Promise<BenchResult & { readonly json: boolean }> {
  const { values, positionals } = parseArgs({ args: [...words], options, allowPositionals: true })
  const [name] = positionals
  const { json } = values
  if (positionals.length !== 1) throw new Error(usage)
  switch (name) {
    case 'failover':
      return { json, ...resultFromFigures(await failover(values, printProgress)) }
    case 'compose':
      return {
        json,
        ...resultFromFigures(await benchCompose(parsePositiveInteger(values.runs), printProgress)),
      }
    case 'dashboard':
      return { json, ...resultFromFigures(await dashboard(values)) }
    case 'jobs':
      return { json, ...resultFromFigures(await jobs(values)) }
    case 'ports':
      return {
        json,
        ...resultFromFigures(await benchPorts(parsePositiveInteger(values.runs), printProgress)),
      }
    case 'leader-loss':
      return {
        json,
        ...resultFromFigures(
          await benchLeaderLoss(parsePositiveInteger(values.cuts), printProgress),
        ),
      }
    case 'stability':
      return {
        json,
        ...resultFromFigures(
          await benchStability(parsePositiveInteger(values.minutes), printProgress),
        ),
      }
    case 'overload': {
      const { baseline, seconds = '20' } = values
      const loads = loadKinds.filter((kind) => values.loads.split(',').includes(kind))
      const benchOptions = { seconds: parsePositiveInteger(seconds), loads, baseline }
      return { json, ...resultFromFigures(await benchOverload(benchOptions, printProgress)) }
    }
    case 'boot': {
      const isDhcpOnly = values.only === 'dhcp'
      const benchOptions = { runs: parsePositiveInteger(values.runs), isDhcpOnly }
      return { json, ...resultFromFigures(await benchBoot(benchOptions, printProgress)) }
    }
    case 'power-on': {
      const benchOptions = { runs: parsePositiveInteger(values.runs), baseline: values.baseline }
      return { json, ...resultFromFigures(await benchPowerOn(benchOptions, printProgress)) }
    }
    case 'footprint':
      return { json, ...resultFromFigures(await benchFootprint(printProgress)) }
    case 'consensus': {
      if (values.peer !== 'etcd') throw new Error(usage)
      const clients = values.clients.split(',').map(parsePositiveInteger)
      const [runs, seconds] = [
        parsePositiveInteger(values.runs),
        parsePositiveInteger(values.seconds ?? '10'),
      ]
      const data = await benchConsensus({ runs, seconds, clients }, printProgress)
      return { json, data, lines: consensusLines(data) }
    }
    case 'etcd-api': {
      const [runs, seconds] = [
        parsePositiveInteger(values.runs),
        parsePositiveInteger(values.seconds ?? '10'),
      ]
      return { json, ...(await benchEtcdApi({ runs, seconds }, printProgress)) }
    }
    case 'store-size': {
      if (values.peer !== 'etcd') throw new Error(usage)
      const data = await benchStoreSize(parsePositiveInteger(values.puts), printProgress)
      return { json, data, lines: storeSizeLines(data) }
    }
    case 'schedule': {
      const { out, picture } = values
      const [sizes, seed] = [
        values.sizes.split(',').map(parsePositiveInteger),
        parsePositiveInteger(values.seed),
      ]
      const benchOptions = { sizes, seed, runs: parsePositiveInteger(values.runs), out, picture }
      const data = await benchSchedule(benchOptions, printProgress)
      return { json, data, lines: [`seed ${seed}`, ...figureLines(data.figures)] }
    }
    case 'settled': {
      const { units, seconds = '120', changes, out } = values
      const benchOptions = {
        units: parsePositiveInteger(units),
        seconds: parsePositiveInteger(seconds),
        changes: parsePositiveInteger(changes),
      }
      // If the file cannot be written, fail now, and not after the long run.
      if (out !== undefined) await appendFile(out, '')
      const runInfo = await readRunInfo()
      const data = await benchSettled(benchOptions, printProgress)
      if (out !== undefined) await writeFile(out, idleClusterPage(data, runInfo))
      return { json, data, lines: figureLines(data.figures) }
    }
    default:
      throw new Error(usage)
  }
}

/** The commit and the machine, with its load before the bench starts. */
async function readRunInfo(): Promise<RunInfo> {
  const load = (loadavg()[0] ?? 0).toFixed(1)
  const machine = `${cpus().length} x ${cpus()[0]?.model ?? '?'} with a load of ${load} before the bench`
  return { commit: await commitNow(), machine }
}

const commitNow = async (): Promise<string> =>
  (await runOrThrow(['git', '-C', repository, 'rev-parse', '--short', 'HEAD'])).trim()

function failover(
  values: {
    readonly cuts: string
    readonly 'swarm-cuts': string
    readonly baseline?: string | undefined
  },
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  const { baseline } = values
  if (baseline !== undefined) {
    return benchFailoverAgainst({ cuts: parsePositiveInteger(values.cuts), baseline }, progress)
  }
  const swarmCutCount =
    values['swarm-cuts'] === '0' ? 0 : parsePositiveInteger(values['swarm-cuts'])
  return benchFailover({ cuts: parsePositiveInteger(values.cuts), swarmCutCount }, progress)
}

const dashboard = ({ runs, only }: { readonly runs: string; readonly only?: string | undefined }) =>
  benchDashboard({ runs: parsePositiveInteger(runs), only: only?.split(',') }, printProgress)

async function jobs({ rows, only }: { readonly rows: string; readonly only?: string | undefined }) {
  return [
    ...(only === 'people' ? [] : await benchJobRows(parsePositiveInteger(rows), printProgress)),
    ...(only === 'rows' ? [] : await benchPeople({ onProgress: printProgress })),
  ]
}

const resultFromFigures = (figures: readonly Figure[]): BenchResult => ({
  data: { figures },
  lines: figureLines(figures),
})

function parsePositiveInteger(text: string): number {
  const value = Number(text)
  if (!Number.isSafeInteger(value) || value < 1) throw new Error(usage)
  return value
}

async function main(words: readonly string[]): Promise<void> {
  // The bench `schedule` runs the source code directly and needs no binary.
  if (words[0] !== 'schedule') await buildBinary()
  const { json, data, lines } = await measure(words)
  const commit = await commitNow()
  const machine = { cpus: cpus().length, model: cpus()[0]?.model ?? '?', load: loadavg()[0] ?? 0 }
  if (json) {
    process.stdout.write(`${JSON.stringify({ commit, machine, ...data }, undefined, 2)}\n`)
    return
  }
  const load = machine.load.toFixed(1)
  process.stdout.write(`commit ${commit}; ${machine.cpus} x ${machine.model}, load ${load}\n`)
  for (const line of lines) process.stdout.write(`${line}\n`)
}

try {
  await main(process.argv.slice(2))
} catch (error) {
  printProgress(describeError(error))
  process.exitCode = 1
}
