/**
 * A laptop boots three blank machines (with empty disks and no operating system), and is then unplugged permanently.
 * The three machines keep their units running and boot a fourth machine. Then all machines lose power at once, and the
 * cluster recovers unattended.
 *
 *     npm run test:long -- unplug-the-laptop [SLOWDOWN]      (as root)
 *
 * The clocks of the test cluster run SLOWDOWN times slower than real time (default: 5), because four emulated machines
 * share the processors of one computer. See `rack/slow-clock.ts`.
 */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import type { PendingMachine } from '../../../src/node/api/response-schemas.ts'
import type { StatusReport } from '../../../src/node/api/status/response-schemas.ts'
import { serialLog } from '../../../rack/blank.ts'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { importImage, serveRegistry } from '../../../rack/demo/blank-steps.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { jangada, retryJangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { onNetwork, statusOf } from '../../../rack/demo/view.ts'
import { ip } from '../../../rack/network/network.ts'
import { until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(3_600_000)
/** The timeout is long, because four emulated machines share the processors of this computer. */
const wait = { timeoutMs: 1_200_000, pollMs: 1000 }

const slowdown = Number(process.argv[2] ?? 5)
await runScript('build-image.mjs')

const machineHardware = { diskBytes: 8 * 2 ** 30, memoryMb: 2048, cpus: 1 }
const rack = await startRack(t, {
  hosts: 1,
  slowdown,
  blanks: [machineHardware, machineHardware, machineHardware, machineHardware],
})
const laptop = 'n1'
const [first, second, third, fourth] = rack.spec.blanks
if (!first || !second || !third || !fourth) throw new Error('the rack has four blank machines')
const firstThree = [first, second, third]
const idOf = ({ uuid }: { readonly uuid: string }): string => uuid.replaceAll('-', '')
await ip(rack.spec.switch.pid, ['address add 10.77.0.250/24 dev br0'])
await bringUpCluster(rack, { bootLink: 'eth0', admission: 'sticky', kernelArguments })
await importImage(rack, laptop)

const startedMs = rack.clock.monotonicMs()
function say(what: string): void {
  const seconds = (rack.clock.monotonicMs() - startedMs) / 1000
  const times = `${seconds.toFixed(0)} s (${(seconds / slowdown).toFixed(0)} s in the rack)`
  process.stderr.write(`${times}: ${what}\n`)
}

/**
 * Each container counts its starts in a volume, and writes the number to the console of its machine. The console is the
 * only way to read the number, because no machine has a shell once the laptop is unplugged.
 */
const countStarts =
  'echo x >> /data/starts; echo "container start $(wc -l < /data/starts)" > /dev/ttyS0; exec sleep 1000000'

const startCountOn = async (name: string): Promise<number> => {
  const output = await readFile(serialLog(rack.spec, name), 'utf8')
  return Number([...output.matchAll(/container start (\d+)/g)].at(-1)?.[1] ?? 0)
}

/** The addresses of the three machines that stay in the rack. They do not change. */
let addresses: readonly string[] = []

const fetchStatusScript = `
  const answers = process.argv.slice(1).map(async (address) => {
    const answer = await fetch('http://' + address + ':7380/status', { signal: AbortSignal.timeout(5000) })
    const status = await answer.json()
    if (status.leader === null) throw new Error('no leader')
    return JSON.stringify(status)
  })
  process.stdout.write(await Promise.any(answers))`

/** Waits until one of the three machines knows a leader and reports a status that satisfies `accepts`. */
const waitForStatus = async (
  what: string,
  accepts: (status: StatusReport) => boolean,
): Promise<StatusReport> => {
  const status = await until(rack.clock, { what, ...wait }, async () => {
    const text = await onNetwork(rack, fetchStatusScript, addresses).catch(() => undefined)
    const response = text === undefined ? undefined : (JSON.parse(text) as StatusReport)
    return response !== undefined && accepts(response) ? response : undefined
  })
  say(what)
  return status
}

const runsOnAll = ({ units }: StatusReport): boolean =>
  firstThree.every((machine) =>
    units.some((unit) => unit.machine === idOf(machine) && unit.sub === 'running'),
  )

await t.test('three blank machines join with their disks, and run a unit', async (t) => {
  for (const { name } of firstThree) await rack.powerOnBlank(name)
  await until(rack.clock, { what: 'three machines ask to join', ...wait }, async () => {
    const response = await jangada(rack, laptop, 'machines', '--pending', '--json')
    const { machines } = JSON.parse(response) as { machines: readonly PendingMachine[] }
    return machines.length === firstThree.length ? true : undefined
  })
  say('three machines ask to join')
  for (const machine of firstThree)
    await jangada(rack, laptop, 'machine', 'admit', idOf(machine), '--disk')
  const registryImage = await serveRegistry(rack, laptop)
  const file = path.join(rack.spec.stateDir, 'everywhere.service')
  const options = '--init -v starts:/data --device /dev/ttyS0'
  const run = `/usr/bin/docker run ${options} ${registryImage} sh -c '${countStarts}'`
  const service = `[Service]\nRestart=always\nExecStart=${run.replaceAll('$', '$$$$')}\n`
  await writeFile(file, `${service}[X-Fleet]\nGlobal=true\n`)
  await retryJangada(rack, laptop, 'start', '--no-block', file)
  await until(rack.clock, { what: 'the unit runs on all', ...wait }, async () =>
    runsOnAll(await statusOf(rack, laptop)) ? true : undefined,
  )
  say('the unit runs on all three')
  const { machines } = await statusOf(rack, laptop)
  addresses = firstThree.map(
    (machine) => machines.find(({ id }) => id === idOf(machine))?.address ?? '',
  )
  await jangada(rack, laptop, 'cluster', 'set', 'admission=auto')
  for (const { name } of firstThree) {
    await until(rack.clock, { what: `${name} can start from its disk`, ...wait }, async () => {
      const text = await readFile(serialLog(rack.spec, name), 'utf8')
      return text.includes('this machine can start from its disk') ? true : undefined
    })
  }
  say('all three can start from their disks')
  t.pass()
})

await t.test('without the laptop, the machines run everything and boot a fourth', async (t) => {
  await rack.powerOff(laptop)
  say('the laptop is unplugged')
  const status = await waitForStatus('one of the three leads', ({ leader }) =>
    firstThree.some((machine) => leader?.machineId === idOf(machine)),
  )
  t.ok(runsOnAll(status), 'the unit still runs on all three')
  await rack.powerOnBlank(fourth.name)
  await waitForStatus('the fourth machine has joined', ({ machines }) =>
    machines.some(({ id, status: state }) => id === idOf(fourth) && state === 'ready'),
  )
})

await t.test('after a power cut of all machines, the cluster is back by itself', async (t) => {
  const before = await waitForStatus('the cluster has a leader', () => true)
  await Promise.all(rack.spec.blanks.map(({ name }) => rack.powerOff(name)))
  say('all machines are off')
  for (const { name } of rack.spec.blanks) await rack.powerOnBlank(name)
  // A node knows the new leader before it has applied its whole log, and shows an older revision until then.
  const after = await waitForStatus(
    'a leader is elected',
    ({ term, revision }) => term > before.term && revision > before.revision,
  )
  t.equal(after.cluster, before.cluster, 'it is the same cluster')
  const lastEvent = before.events.at(-1)
  t.ok(
    after.events.some((event) => isDeepStrictEqual(event, lastEvent)),
    'the last event before the power cut is not lost',
  )
  // The records still say that the units run. Only the containers' own output proves that they have restarted.
  for (const { name } of firstThree) {
    const what = `the container on ${name} runs again, with its data`
    await until(
      rack.clock,
      { what, ...wait },
      async () => (await startCountOn(name)) > 1 || undefined,
    )
    say(what)
  }
  await waitForStatus('the unit runs on all three again', runsOnAll)
  // The fourth machine does not use its disk. Its firmware keeps trying until the other three machines serve network
  // boot again.
  const what = 'the fourth machine has joined again'
  await until(rack.clock, { what, ...wait }, async () => {
    const boots = (await readFile(serialLog(rack.spec, fourth.name), 'utf8')).split(
      'SeaBIOS (version',
    )
    return boots.at(-1)?.includes('this machine is registered as ready') || undefined
  })
  say(what)
})
