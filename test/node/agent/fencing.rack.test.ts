/**
 * `Fencing=stop` on three hosts with real engines and a real fencer (the process that kills fenced units when
 * their machine loses contact with the cluster). The containers themselves record when they ran, using a clock that all
 * test hosts share.
 */
import t from 'tap'
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { jangada, waitForStatus, votersOf } from '../../../rack/demo/expected-state.ts'
import {
  pauseService,
  readHostFile,
  startRack,
  unitsOn,
  waitFor,
} from '../../scenarios/rack-fixture.ts'

t.setTimeout(300_000)

const hosts = ['n1', 'n2', 'n3']

/**
 * A container writes a line every 30 ms, with the current time and its own start time. The start time identifies the
 * run, so that a long pause on a busy computer does not look like a second run.
 */
const writeTrace = (trace: string): string =>
  `read run _ </proc/uptime; while sleep 0.03; do read now _ </proc/uptime; echo $$now $$run >>/trace/${trace}; done`

const file = (trace: string, rules: string): string => `[Service]
Restart=always
RestartSec=1
ExecStart=/usr/bin/docker run --pull never -v /run/trace:/trace busybox:jangada sh -c '${writeTrace(trace)}'

[X-Fleet]
${rules}
`

const rack = await startRack(t, { hosts: 3, cluster: {} })
await waitForStatus(rack, 'n1', 'three voters', (status) => votersOf(status).length === 3)
const directory = t.testdir()
for (const [name, rules] of [
  ['fenced', 'Fencing=stop\nFencingTimeout=2s'],
  ['unfenced', 'Fencing=keep'],
] as const) {
  const unit = path.join(directory, `${name}.service`)
  await writeFile(unit, file(name, rules))
  await jangada(rack, 'n1', 'start', unit)
}

/** The lifetime of one container, in seconds since the computer booted. */
interface Run {
  readonly host: string
  readonly from: number
  readonly to: number
}

/** The runs of the unit, in the order of their starts. */
async function runsOf(name: string, among = hosts): Promise<Run[]> {
  const runs = new Map<string, Run>()
  for (const host of among) {
    const trace = await readHostFile(rack, host, `/run/trace/${name}`).catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return ''
      throw error
    })
    for (const [, to, from] of trace.matchAll(/(\S+) (\S+)\n/g))
      runs.set(`${host} ${from}`, { host, from: Number(from), to: Number(to) })
  }
  return [...runs.values()].toSorted((a, b) => a.from - b.from)
}

/** The pairs of runs of the fenced unit that overlapped on different hosts. Ignores runs that ended before `since`. */
async function overlaps(since: number): Promise<string[]> {
  const runs = (await runsOf('fenced')).filter(({ to }) => to >= since)
  return runs.flatMap((a, at) =>
    runs
      .slice(at + 1)
      .filter((b) => a.host !== b.host && a.from <= b.to && b.from <= a.to)
      .map((b) => `${a.host} ${a.from}-${a.to} and ${b.host} ${b.from}-${b.to}`),
  )
}

/** All hosts share the computer's clock. Read it in the test process, because a host may be paused. */
const now = async (): Promise<number> =>
  Number((await readFile('/proc/uptime', 'utf8')).split(' ')[0])

/** Waits until the unit writes a new trace line on a host in `among`. Resolves with the run that wrote the line. */
async function waitForRun(what: string, name: string, among = hosts): Promise<Run> {
  const since = await now()
  return waitFor(
    rack,
    what,
    async () => (await runsOf(name, among)).findLast(({ to }) => to > since),
    200,
  )
}

/**
 * Applies `fault` to the host of the unit, waits until the unit runs elsewhere, ends the fault, and then
 * checks the recorded runs.
 */
async function failAndRecover(
  fault: (host: string) => Promise<void>,
  endFault: (host: string) => Promise<void>,
): Promise<{ readonly old: string; readonly faultAt: number; readonly endedAt: number }> {
  const { host: old } = await waitForRun('the unit runs', 'fenced')
  await fault(old)
  const faultAt = await now()
  const others = hosts.filter((host) => host !== old)
  const next = await waitForRun('the unit runs elsewhere', 'fenced', others)
  t.comment(`on ${next.host} ${(next.from - faultAt).toFixed(2)} s after the fault`)
  const endedAt = await now()
  await endFault(old)
  await waitForStatus(rack, others[0] ?? '', `${old} is ready`, ({ machines }) =>
    machines.every(({ status }) => status === 'ready'),
  )
  await waitForRun('the unit still runs', 'fenced', others)
  return { old, faultAt, endedAt }
}

await t.test(
  'a host is cut off: the fenced unit never runs twice, and the other unit keeps running',
  async (t) => {
    const since = await now()
    const { host: keeper } = await waitForRun('the other unit runs', 'unfenced')
    await failAndRecover(
      (host) => rack.cut(host),
      async (host) => {
        await waitForRun('the other unit still runs', 'unfenced', [keeper])
        await rack.reconnect(host)
      },
    )
    t.same(await overlaps(since), [])
    const kept = (await runsOf('unfenced')).filter(({ host, to }) => host === keeper && to >= since)
    t.equal(kept.length, 1, 'one container has run without interruption')
  },
)

await t.test('the agent hangs: the fenced unit never runs twice', async (t) => {
  const since = await now()
  await failAndRecover(
    (host) => pauseService(rack, host, 'jangada'),
    (host) => rack.signalService(host, 'jangada', 'CONT'),
  )
  t.same(await overlaps(since), [])
})

await t.test(
  'a hung engine, a killed agent and a partition together cause no overlap',
  async (t) => {
    const since = await now()
    await failAndRecover(
      async (host) => {
        await pauseService(rack, host, 'docker')
        await rack.cut(host)
        await rack.signalService(host, 'jangada', 'KILL')
      },
      async (host) => {
        await rack.signalService(host, 'docker', 'CONT')
        await rack.reconnect(host)
      },
    )
    t.same(await overlaps(since), [])
  },
)

await t.test('the whole host is frozen: after the thaw the old container is killed', async (t) => {
  const { old, faultAt, endedAt } = await failAndRecover(
    (host) => rack.freeze(host),
    (host) => rack.thaw(host),
  )
  await waitFor(
    rack,
    'the old container is killed',
    async () => !(await unitsOn(rack, old)).includes('fenced.service'),
  )
  const runs = await runsOf('fenced', [old])
  const last = runs.at(-1)?.to ?? 0
  t.comment(
    `the old container wrote until ${(last - endedAt).toFixed(2)} s after the thaw was requested`,
  )
  const later = runs.filter(({ from }) => from > faultAt)
  t.same(later, [], 'no other container has started on that host')
  const { events } = await waitForStatus(rack, 'n1', 'the event is recorded', (report) =>
    report.events.some(({ kind }) => kind === 'unit.ran-twice'),
  )
  t.ok(events.some(({ message }) => message.includes('fenced.service')))
})
