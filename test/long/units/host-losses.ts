/**
 * Runs two hundred units on five hosts. Every 30 s one host loses its power or its network for 15 s. At the
 * end every unit must run exactly once.
 *
 *     npm run test:long -- host-losses [--units 200] [--hosts 5] [--minutes 10] [--seed N]      (as root)
 */
import { parseArgs } from 'node:util'
import { isJangadaError } from '../../../src/base/errors.ts'
import { SeededRandom } from '../../support/random.ts'
import { sleep } from '../../../src/ports/clock.ts'
import { hostNames, jangada, readyMachines } from '../../../rack/demo/expected-state.ts'
import { containersOn, isRunning, statusOf } from '../../../rack/demo/view.ts'
import type { Rack } from '../../../rack/rack.ts'
import { until } from '../../../rack/until.ts'
import { withRack } from '../../bench/rack.ts'
import { UnitClient, unitFile } from '../../scenarios/unit-client.ts'

const { values: options } = parseArgs({
  options: {
    units: { type: 'string', default: '200' },
    hosts: { type: 'string', default: '5' },
    minutes: { type: 'string', default: '10' },
    seed: { type: 'string', default: '1' },
  },
})
const random = new SeededRandom(Number(options.seed))

const lossIntervalMs = 30_000
const outageMs = 15_000
const pollMs = 500
/** The number of retries for a host whose engine does not respond in time. */
const powerOnRetries = 4
/**
 * The test takes the next host down only when at least this many hosts are online, so that the cluster keeps its
 * majority.
 */
const onlineMin = 4
/** The timeout is long, because two slow cores start only about four containers a second. */
const settleTimeoutMs = 600_000
/** At the end, the test checks for this long that no unit moves. */
const stableMs = 20_000

const say = (line: string): void => void process.stdout.write(`${line}\n`)

/** The containers have no network, because setting up the network takes most of an engine's time. */
const unitFileWith = (rules: string): string =>
  unitFile(rules, { flags: '--pull never --network none' })

/**
 * Returns unit files by name: pairs with `MachineOf=`, five units that conflict with each other, and many
 * without rules.
 */
function unitFiles(count: number): Map<string, string> {
  const plain = unitFileWith('')
  const files = new Map<string, string>()
  for (let at = 1; at <= 5; at += 1)
    files.set(`conflicting-${at}.service`, unitFileWith('Conflicts=conflicting-*.service'))
  for (let at = 1; at <= 15; at += 1) {
    files.set(`main-${at}.service`, plain)
    files.set(`aide-${at}.service`, unitFileWith(`MachineOf=main-${at}.service`))
  }
  for (let at = files.size + 1; at <= count; at += 1) files.set(`job-${at}.service`, plain)
  return files
}

/** Returns the hosts on which each unit runs. */
async function copiesOn(rack: Rack, hosts: readonly string[]): Promise<Map<string, string[]>> {
  const running = (await containersOn(rack, hosts)).filter(isRunning)
  const copies = new Map<string, string[]>()
  for (const { unit, machine } of running) {
    const machines = copies.get(unit) ?? []
    if (machines.includes(machine)) throw new Error(`${unit} runs twice on ${machine}`)
    copies.set(unit, [...machines, machine])
  }
  return copies
}

/** Waits until each unit runs exactly once. Resolves with the time that this took. */
async function waitUntilUnitsRunExactlyOnce(rack: Rack, units: readonly string[]): Promise<number> {
  const startedMs = rack.clock.monotonicMs()
  let problems = ''
  const wait = {
    what: 'every unit runs once',
    timeoutMs: settleTimeoutMs,
    pollMs: pollMs,
    errorDetails: async () => problems,
  }
  await until(rack.clock, wait, async () => {
    const copies = await copiesOn(rack, hostNames(rack))
    const incorrect = units.filter((unit) => copies.get(unit)?.length !== 1)
    problems = incorrect
      .map((unit) => `${unit}: ${copies.get(unit)?.join(' and ') ?? 'nowhere'}`)
      .join('\n')
    return incorrect.length === 0 && copies.size === units.length ? true : undefined
  })
  return rack.clock.monotonicMs() - startedMs
}

interface Loss {
  /** The number of units that ran on the lost host, excluding the conflicting units. */
  readonly units: number
  /**
   * The time until the last of these units ran elsewhere; undefined when some did not start during the
   * outage.
   */
  readonly failoverMs: number | undefined
}

/** Hosts that are coming back after a loss. An engine with many old containers needs some time. */
const returning = new Map<string, Promise<void>>()

const onlineHosts = (rack: Rack): string[] => hostNames(rack).filter((host) => !returning.has(host))

/** Switches the host on. If its engine is not ready in time, waits for it again. */
async function powerOn(rack: Rack, host: string): Promise<void> {
  for (let triesLeft = powerOnRetries; ; triesLeft -= 1) {
    try {
      return await rack.powerOn(host)
    } catch (error) {
      if (triesLeft === 0 || !isJangadaError(error, 'JGD_RACK')) throw error
      say(`${host}: its engine is still removing old containers`)
    }
  }
}

function restoreLater(rack: Rack, host: string, kind: 'power' | 'cable'): void {
  const restored = (kind === 'power' ? powerOn(rack, host) : rack.reconnect(host)).finally(() =>
    returning.delete(host),
  )
  // The code that waits for `returning` handles a failure.
  restored.catch(() => undefined)
  returning.set(host, restored)
}

/** Chooses one of the three hosts with the most units. */
async function chooseHost(rack: Rack): Promise<string> {
  const hosts = onlineHosts(rack)
  const copies = await copiesOn(rack, hosts)
  const count = (host: string): number =>
    [...copies.values()].filter((places) => places.includes(host)).length
  return random.pick(hosts.toSorted((a, b) => count(b) - count(a)).slice(0, 3))
}

async function loseHost(rack: Rack, kind: 'power' | 'cable'): Promise<Loss> {
  const lostHost = await chooseHost(rack)
  const others = onlineHosts(rack).filter((host) => host !== lostHost)
  const running = (await containersOn(rack, [lostHost])).filter(isRunning).map(({ unit }) => unit)
  // One of the five conflicting units cannot run while a host is lost, so all five are left out of the count.
  const lost = running.filter((unit) => !unit.startsWith('conflicting-'))
  const atMs = rack.clock.monotonicMs()
  if (kind === 'power') await rack.powerOff(lostHost)
  else await rack.cut(lostHost)
  let elsewhereMs: number | undefined
  while (rack.clock.monotonicMs() - atMs < outageMs) {
    if (elsewhereMs === undefined) {
      const copies = await copiesOn(rack, others)
      if (lost.every((unit) => copies.has(unit))) elsewhereMs = rack.clock.monotonicMs() - atMs
    }
    await sleep(rack.clock, pollMs)
  }
  restoreLater(rack, lostHost, kind)
  const outcome =
    elsewhereMs === undefined
      ? 'not all units started elsewhere'
      : `all started elsewhere in ${seconds(elsewhereMs)} s`
  say(`${lostHost}, ${kind}: ${lost.length} units, ${outcome}`)
  return { units: lost.length, failoverMs: elsewhereMs }
}

const seconds = (ms: number): string => (ms / 1000).toFixed(1)

async function main(rack: Rack): Promise<void> {
  const client = new UnitClient(rack, 'n1')
  const files = unitFiles(Number(options.units))
  for (const [name, file] of files) await client.start(name, file)
  const units = [...files.keys()]
  say(
    `${units.length} units run after ${seconds(await waitUntilUnitsRunExactlyOnce(rack, units))} s`,
  )
  const endMs = rack.clock.monotonicMs() + Number(options.minutes) * 60_000
  const losses: Loss[] = []
  for (let nextMs = rack.clock.monotonicMs(); nextMs < endMs; nextMs += lossIntervalMs) {
    await sleep(rack.clock, Math.max(0, nextMs - rack.clock.monotonicMs()))
    while (onlineHosts(rack).length < onlineMin) await Promise.race(returning.values())
    losses.push(await loseHost(rack, random.chance(0.5) ? 'power' : 'cable'))
  }
  await Promise.all(returning.values())
  const settledMs = await waitUntilUnitsRunExactlyOnce(rack, units)
  const before = await copiesOn(rack, hostNames(rack))
  const [first = ''] = hostNames(rack)
  await sleep(rack.clock, stableMs)
  const after = await copiesOn(rack, hostNames(rack))
  const movedUnits = units.filter((unit) => before.get(unit)?.join() !== after.get(unit)?.join())
  if (movedUnits.length > 0)
    throw new Error(`these units moved without a fault: ${movedUnits.join(', ')}`)
  const ready = readyMachines(await statusOf(rack, first))
  if (ready.length !== hostNames(rack).length) throw new Error(`ready: ${ready.join(', ')}`)
  const events = await jangada(rack, first, 'events', '--json')
  printTotals(losses, settledMs, (events.match(/placement\.stuck/g) ?? []).length)
}

function printTotals(losses: readonly Loss[], settledMs: number, stuckCount: number): void {
  const durations = losses
    .flatMap(({ failoverMs: elsewhereMs }) => elsewhereMs ?? [])
    .toSorted((a, b) => a - b)
  const units = losses.reduce((sum, { units: each }) => sum + each, 0)
  say(
    `seed ${options.seed}: ${losses.length} hosts lost with ${units} units; after ${durations.length} of these losses ` +
      `all units started elsewhere within ${outageMs / 1000} s, median ${seconds(durations[durations.length >> 1] ?? 0)} s, ` +
      `longest ${seconds(durations.at(-1) ?? 0)} s; each unit had one running copy ${seconds(settledMs)} s after the last loss; ` +
      `no unit moved in ${stableMs / 1000} s without a fault; ${stuckCount} plans could not be carried out`,
  )
}

await withRack({ hosts: Number(options.hosts) }, main)
