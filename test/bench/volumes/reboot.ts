/**
 * Reboots three hosts, and measures for how long a service with a standby copy does not write: with `machine reboot --all`,
 * and with a drain, a reboot and an undrain of each host in turn. The volume begins on n1, and its copy on n2.
 */
import { waitForNode } from '../../../rack/cluster.ts'
import { jangada, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { requestNode, statusOf } from '../../../rack/demo/view.ts'
import type { Rack } from '../../../rack/rack.ts'
import { until } from '../../../rack/until.ts'
import type { RebootResponse } from '../../../src/node/api/operation-response-schemas.ts'
import { projectOn } from '../../scenarios/compose-fixture.ts'
import { readHostFile, waitFor } from '../../scenarios/rack-fixture.ts'
import { directoryOf, ownerOf, waitForCopy, waitForUser } from '../../scenarios/volume-fixture.ts'
import type { Progress } from '../benchmark.ts'
import { type Figure, median, singleFigure } from '../figures.ts'
import { withRack } from '../rack.ts'

const hosts = ['n1', 'n2', 'n3']
const volume = 'shop_data'

/** Like a database, it needs a moment to start. Then it appends its start time and the time, ten times a second. */
const writer =
  'trap exit TERM; run=$$EPOCHREALTIME; sleep 1; mkfifo /tmp/ready; ' +
  'while :; do echo $$run $$EPOCHREALTIME >>/data/log; read -t 0.1 <>/tmp/ready; done'

const composeFile = `services:
  db:
    image: busybox:jangada
    restart: always
    volumes: [data:/data]
    command: [sh, -c, "${writer}"]
    healthcheck: {test: [CMD, test, -e, /tmp/ready], interval: 2s, start_period: 30s}
volumes:
  data: {x-copies: 2, x-copy-interval: 5s}
`

type Method = (rack: Rack, progress: Progress) => Promise<void>

export async function benchReboot(
  { runs, baseline }: { readonly runs: number; readonly baseline: string | undefined },
  progress: Progress,
): Promise<Figure[]> {
  const own: number[][] = []
  const manual: number[][] = []
  for (let run = 0; run < runs; run += 1) {
    own.push(await withRack({ hosts: 3 }, (rack) => measure(rack, rebootAll, progress)))
    const options = { hosts: 3, ...(baseline !== undefined && { binary: baseline }) }
    manual.push(await withRack(options, (rack) => measure(rack, rebootByHand, progress)))
  }
  const seconds = (all: number[][]) => median(all.map((stops) => stops.reduce((a, b) => a + b, 0)))
  const count = (all: number[][]) => median(all.map(({ length }) => length))
  return [
    singleFigure('machine reboot --all: stops', '', count(own), 1),
    singleFigure('machine reboot --all: no writes for', 's', seconds(own)),
    singleFigure('three drains: stops', '', count(manual)),
    singleFigure('three drains: no writes for', 's', seconds(manual)),
    singleFigure(
      'time without writes: ratio to three drains',
      'x',
      seconds(own) / seconds(manual),
      0.5,
    ),
  ]
}

/** Resolves with the length of each stop, in seconds. */
async function measure(rack: Rack, method: Method, progress: Progress): Promise<number[]> {
  const project = projectOn(rack, 'shop')
  await project.write('compose.yaml', composeFile)
  await project.run('jangada machine drain n2 && jangada machine drain n3')
  await project.run('jangada compose up && jangada machine undrain n2')
  await waitForCopy(rack, volume)
  await project.run('jangada machine undrain n3')
  const earlier = await readStops(rack)
  await method(rack, progress)
  const stops = (await readStops(rack)).slice(earlier.length)
  const { events } = await statusOf(rack, 'n1')
  for (const { kind, severity, message } of events)
    if (kind === 'volume.finished' || severity !== 'info') progress(`${kind}: ${message}`)
  progress(`${method.name}: stops of ${stops.map((each) => each.toFixed(1)).join(', ')} s`)
  return stops
}

/** Waits until the service writes. Resolves with the pauses between its runs. */
async function readStops(rack: Rack): Promise<number[]> {
  const sinceMs = rack.clock.wallMs()
  const host = await ownerOf(rack, volume)
  await waitForUser(rack, host, volume)
  const file = `${await directoryOf(rack, host, volume)}/log`
  return waitFor(rack, 'the service writes', async () => {
    const lines = (await readHostFile(rack, host, file)).trim().split('\n')
    const writes = lines.map((line) => line.split(' ').map(Number))
    if ((writes.at(-1)?.[1] ?? 0) * 1000 < sinceMs) return false
    return writes.slice(1).flatMap(([run, time = NaN], at) => {
      const [earlierRun, earlierTime = NaN] = writes[at] ?? []
      return run === earlierRun ? [] : time - earlierTime
    })
  })
}

/** A host of a rack stays off after `systemctl reboot`. */
async function boot(rack: Rack, host: string): Promise<void> {
  await rack.powerOn(host)
  await waitForNode(rack, host)
}

async function rebootAll(rack: Rack, progress: Progress): Promise<void> {
  await jangada(rack, 'n1', 'machine', 'reboot', '--all', '--no-block')
  const errorDetails = () => jangada(rack, 'n1', 'machine', 'reboot', '--no-block')
  const wait = { what: 'the reboot ends', timeoutMs: 300_000, pollMs: 500, errorDetails }
  await until(rack.clock, wait, async () => {
    for (const host of hosts) if (!(await rack.isOn(host))) await boot(rack, host)
    const body = await requestNode(rack, 'n1', 'GET', '/v1/reboot').catch(() => '{}')
    const { state = 'running' } = (JSON.parse(body) as Partial<RebootResponse>).reboot ?? {}
    return state === 'running' ? undefined : state
  })
  // This fails unless all machines have rebooted.
  progress(await jangada(rack, 'n1', 'machine', 'reboot'))
}

async function rebootByHand(rack: Rack): Promise<void> {
  for (const host of hosts) {
    await jangada(rack, 'n1', 'machine', 'drain', host, '--yes')
    await readStops(rack)
    // The shutdown may kill the command before it ends.
    await rack.exec(host, ['systemctl', 'reboot'])
    await waitFor(rack, `${host} is off`, async () => !(await rack.isOn(host)))
    await boot(rack, host)
    await waitForStatus(rack, 'n1', 'all machines are ready', ({ machines }) =>
      machines.every(({ status }) => status === 'ready'),
    )
    await waitFor(rack, `${host} is undrained`, () =>
      jangada(rack, 'n1', 'machine', 'undrain', host),
    )
    await waitForCopy(rack, volume)
  }
}
