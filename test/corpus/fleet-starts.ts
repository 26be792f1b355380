/**
 * Runs collected fleet units on two identical hosts. On the *reference* host, systemd runs the files, as under fleet.
 * On the *subject* host, they are submitted to a Jangada cluster. Both hosts start and then stop the unit, and a user
 * must observe the same behaviour on both.
 */
import path from 'node:path'
import { servicesOnEveryMachine } from '../../src/core/units/sections/service.ts'
import type { UnitsResponse } from '../../src/node/api/response-schemas.ts'
import { sleep } from '../../src/ports/clock.ts'
import { bringUpCluster } from '../../rack/cluster.ts'
import { jangada } from '../../rack/demo/expected-state.ts'
import { statusOf } from '../../rack/demo/view.ts'
import { rackDown, rackUp } from '../../rack/lifecycle/lifecycle.ts'
import type { Rack } from '../../rack/rack.ts'
import { requestSocket, requestTimeoutMs } from '../../rack/host/socket.ts'
import { deps, readHostFile, waitFor } from '../scenarios/rack-fixture.ts'
import { type Case, caseOf } from './fleet-cases.ts'
import {
  host,
  type HostView,
  prepareCase,
  prepareHost,
  viewHost,
  writeFileCommands,
} from './fleet-host.ts'
import { type CorpusFile, outcomeOf } from './fleet.ts'

const binary = path.join(import.meta.dirname, '../../dist/jangada')
const pollMs = 400
/** If both hosts are idle and unchanged for this long, a difference between them counts as final. */
const differenceTimeoutMs = 6000
/** Limits the wait for idle hosts, because a unit that restarts forever is never idle. */
const settleMsMax = 45_000

/** One of the two ways to run units. */
interface Side {
  readonly rack: Rack
  /** The value of `%m`. */
  readonly machineId: string
  install(given: Case): Promise<unknown>
  start(names: readonly string[]): Promise<unknown>
  stop(name: string): Promise<unknown>
  /** Resolves with the unit's state in systemd's terms, such as `active/running`. */
  stateOf(name: string): Promise<string>
  remove(given: Case): Promise<unknown>
}

interface Result {
  /** Whether, on the reference host, the unit became active or ended successfully. */
  readonly hasRun: boolean
  readonly differences: readonly string[]
}

/** Compares the units of `sample`, and prints each result and the totals. Needs root and `dist/jangada`. */
export async function compareStarts(
  sample: readonly CorpusFile[],
  corpus: readonly CorpusFile[],
  print: (line: string) => void,
): Promise<void> {
  const cases = sample.map((file) => caseOf(file, corpus))
  const names = [`ref${process.pid}`, `sub${process.pid}`] as const
  // Change to /tmp, so that the units on the hosts cannot write to the real working directory.
  process.chdir('/tmp')
  const results: Result[] = []
  try {
    const hostFor = async (name: string): Promise<Rack> => {
      const rack = await rackUp(deps, { name, hosts: 1, binary })
      await prepareHost(rack, cases)
      return rack
    }
    const starting = [hostFor(names[0]).then(systemdSide), hostFor(names[1]).then(clusterSide)]
    // Wait for both sides even if one fails, so that no rack is removed while it is still being set up.
    await Promise.allSettled(starting)
    const sides = await Promise.all(starting)
    for (const given of cases) results.push(await compare(sides, given, print))
  } finally {
    for (const name of names) await rackDown(deps, { name })
  }
  const same = results.filter(({ differences }) => differences.length === 0)
  const ran = (some: readonly Result[]): number => some.filter(({ hasRun }) => hasRun).length
  print(`${same.length} of ${results.length} behave as under systemd`)
  print(`${ran(results)} run under systemd, and ${ran(same)} of these behave the same`)
}

async function compare(
  sides: readonly Side[],
  given: Case,
  print: (line: string) => void,
): Promise<Result> {
  const { file, stages } = given
  if (servicesOnEveryMachine.has(file.name)) {
    const reason = 'not run: it would replace a service of the host'
    print(`DIFFERS ${file.path} (${reason})`)
    return { hasRun: false, differences: [reason] }
  }
  const onBoth = (work: (side: Side) => Promise<unknown>): Promise<unknown> =>
    Promise.all(sides.map(work))
  await onBoth((side) => side.install(given))
  let started: readonly HostView[] = []
  for (const stage of stages) {
    const names = stage.map(({ name }) => name)
    await onBoth((side) => side.start(names))
    started = await settle(sides, given, names.at(-1) ?? '')
  }
  await onBoth(({ rack }) => rack.sh(host, ['sh', '-c', ': >/run/corpus/calls']))
  await onBoth((side) => side.stop(file.name))
  const stopped = await settle(sides, given, file.name, 'stop')
  await onBoth(async (side) => {
    await side.remove(given)
    await side.rack.exec(host, ['sh', '-c', 'docker ps -aq | xargs -r docker rm -fv'])
  })
  const differences = [
    ...differencesOf(started).map((text) => `after the start, ${text}`),
    ...differencesOf(stopped).map((text) => `after the stop, ${text}`),
  ]
  const state = started[0]?.facts[0] ?? ''
  const seen = `${summaryOf(started[0])}; ${summaryOf(stopped[0])}`
  print(
    `${differences.length === 0 ? 'same' : 'DIFFERS'} ${file.path} (${outcomeOf(file)}; ${seen})`,
  )
  for (const text of differences) print(`    ${text}`)
  return { hasRun: /^state (active|inactive)/.test(state), differences }
}

function summaryOf(view?: HostView): string {
  const [state = '', ...facts] = view?.facts ?? []
  const count = (pattern: RegExp): number => facts.filter((fact) => pattern.test(fact)).length
  return `${state}, ${count(/^call/)} calls, ${count(/: runs$/)} containers`
}

function differencesOf([reference, subject]: readonly HostView[]): readonly string[] {
  const without = (view?: HostView, other?: HostView): readonly string[] =>
    (other?.facts ?? []).reduce(
      (rest, fact) => (rest.includes(fact) ? rest.toSpliced(rest.indexOf(fact), 1) : rest),
      view?.facts ?? [],
    )
  return [
    ...without(reference, subject).map((fact) => `only systemd: ${fact}`),
    ...without(subject, reference).map((fact) => `only Jangada: ${fact}`),
  ]
}

/** Polls both hosts until they are idle and unchanged, and resolves with their views. Waits longer if they differ. */
async function settle(
  sides: readonly Side[],
  given: Case,
  unit: string,
  phase: 'start' | 'stop' = 'start',
): Promise<readonly HostView[]> {
  const { clock } = deps
  const beganMs = clock.monotonicMs()
  let last = { text: '', sinceMs: beganMs }
  for (;;) {
    const views = await Promise.all(sides.map((side) => observe(side, given, unit, phase)))
    const text = JSON.stringify(views)
    const nowMs = clock.monotonicMs()
    const isSteady = text === last.text && views.every(({ isBusy }) => !isBusy)
    if (text !== last.text) last = { text, sinceMs: nowMs }
    const isDecided =
      differencesOf(views).length === 0 || nowMs - last.sinceMs > differenceTimeoutMs
    if ((isSteady && isDecided) || nowMs - beganMs > settleMsMax) return views
    await sleep(clock, pollMs)
  }
}

async function observe(
  side: Side,
  given: Case,
  unit: string,
  phase: 'start' | 'stop',
): Promise<HostView> {
  const state = await side.stateOf(unit)
  const { facts, isBusy } = await viewHost(side.rack, given, unit)
  // systemd reports `failed` for a unit that exits with a non-zero code when it is stopped, but Jangada reports it as
  // stopped. Treat both as `stopped`.
  const shown = phase === 'stop' ? state.replace(/^(failed|inactive)\/.*/, 'stopped') : state
  return {
    facts: [`state ${shown}`, ...facts].map((fact) =>
      fact
        .replaceAll(side.machineId, '%m')
        .replaceAll(/\d{4}-\d\d-\d\d\\? \d\d:\d\d:\d\d/g, 'TIME')
        .replaceAll(/\b180\d\d\b/g, 'PORT'),
    ),
    isBusy: isBusy || /^(de)?activating\/(?!auto-restart|waiting|crash-pause)/.test(state),
  }
}

const unitDirectory = '/run/systemd/system'
/** A stub for CoreOS services such as `etcd2.service`. It is installed only on the reference host. */
const emptyService = '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n'

async function systemdSide(rack: Rack): Promise<Side> {
  const sh = (...lines: readonly string[]): Promise<string> =>
    rack.sh(host, ['sh'], { input: lines.join('\n') })
  const { address } = rack.host(host)
  return {
    rack,
    machineId: (await readHostFile(rack, host, '/etc/machine-id')).trim(),
    async install(given) {
      await prepareCase(
        rack,
        given,
        `COREOS_PRIVATE_IPV4=${address}\nCOREOS_PUBLIC_IPV4=${address}\n`,
      )
      await sh(
        ...given.units.map(({ name, text }) => writeFileCommands(`${unitDirectory}/${name}`, text)),
        ...given.machineUnits
          .filter((name) => name.endsWith('.service'))
          .map((name) => writeFileCommands(`${unitDirectory}/${name}`, emptyService)),
        'systemctl daemon-reload',
      )
    },
    start: (names) => rack.exec(host, ['systemctl', 'start', '--no-block', ...names]),
    stop: (name) => rack.exec(host, ['systemctl', 'stop', '--no-block', name]),
    async stateOf(name) {
      const shown = await rack.sh(host, [
        'systemctl',
        'show',
        '-pLoadState,ActiveState,SubState,Job',
        name,
      ])
      const value = (key: string): string => new RegExp(`^${key}=(.*)`, 'm').exec(shown)?.[1] ?? ''
      if (value('LoadState') !== 'loaded') return `failed/${value('LoadState')}`
      const isQueued = value('Job') !== '' && !value('ActiveState').endsWith('activating')
      return isQueued ? 'activating/queued' : `${value('ActiveState')}/${value('SubState')}`
    },
    remove({ units, machineUnits }) {
      const names = [...units.map(({ name }) => name), ...machineUnits].join(' ')
      return sh(
        `systemctl stop ${names}; cd ${unitDirectory}; rm -f ${names}; systemctl reset-failed`,
      )
    },
  }
}

async function clusterSide(rack: Rack): Promise<Side> {
  await bringUpCluster(rack)
  const run = (...words: readonly string[]): Promise<string> => jangada(rack, host, ...words)
  await waitFor(rack, 'host units are on', () => run('cluster', 'set', 'host-units=on'))
  const machineId = await waitFor(
    rack,
    'the machine is listed',
    async () => (await statusOf(rack, host)).machines[0]?.id,
  )
  const socket = `/proc/${await rack.initPid(host)}/root/run/jangada/jangada.sock`
  const listUnits = async (): Promise<UnitsResponse['units']> => {
    const request = { method: 'GET', path: '/v1/units', timeoutMs: requestTimeoutMs } as const
    return (JSON.parse(await requestSocket(socket, request)) as UnitsResponse).units
  }
  const fileOf = (name: string): string => `/run/corpus/units/${name}`
  return {
    rack,
    machineId,
    async install(given) {
      await prepareCase(rack, given, '')
      // The id of the test machine cannot be changed, so `MachineID=` in the files is rewritten to that id.
      const files = given.units.map(({ name, text }) =>
        writeFileCommands(fileOf(name), text.replaceAll(/(?<=MachineID=)\w+/g, machineId)),
      )
      await rack.sh(host, ['sh', '-e'], { input: files.join('\n') })
      if (given.labels.length > 0) await run('machine', 'label', host, ...new Set(given.labels))
    },
    start: (names) => run('start', '--no-block', ...names.map(fileOf)),
    stop: (name) => run('stop', '--no-block', name),
    async stateOf(name) {
      const row = (await listUnits()).find((unit) => unit.name === name)
      // For a container unit, the agent waits instead of running `sleep`. No stub sees that call, so record it here.
      const seconds = /^sleeps for (\d+) s$/.exec(row?.message ?? '')?.[1]
      if (seconds !== undefined)
        await rack.sh(host, ['sh', '-c', `echo '${name} sleep ${seconds}' >>/run/corpus/calls`])
      return row === undefined ? 'activating/unlisted' : `${row.active}/${row.sub}`
    },
    async remove({ units }) {
      const names = units.map(({ name }) => name)
      await run('destroy', ...names)
      const isGone = names.map((name) => `[ ! -e ${unitDirectory}/${name} ]`).join(' && ')
      await waitFor(rack, 'the units are gone', () => rack.sh(host, ['sh', '-c', isGone]), pollMs)
    },
  }
}
