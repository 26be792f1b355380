/**
 * Compares `jangada logs -f` with one `docker logs -f` for each container. The containers of one engine print
 * lines without a pause. The time is measured from the signal that starts the output until the last line is
 * in a file.
 */
import { jangada, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { busyboxImage } from '../../../rack/lifecycle/images.ts'
import type { Rack } from '../../../rack/rack.ts'
import { type Figure, median } from '../figures.ts'
import { withRack } from '../rack.ts'

export interface LogsOptions {
  readonly runs: number
  /** At most 99 containers, with at most 99,999 lines each, so that all lines have the same length. */
  readonly containers: number
  readonly linesEach: number
}

/** Together with the container number and the line number, a line has 80 bytes. */
const padding = 'x'.repeat(70)
const lineBytes = 80
const timeoutMs = 300_000
/** The goal is at least 80% of Docker's throughput, in lines per second. */
const timeRatioGoal = 1 / 0.8

/** Each container prints `ready` whenever it waits for the next signal. */
const script = (
  linesEach: number,
): string => `flood() { awk -v c="$1" 'BEGIN { for (n = 1; n <= ${linesEach}; n++) printf "%02d %05d ${padding}\\n", c, n }'; }
trap 'flood $1; echo ready' USR1
trap 'exit 0' TERM
echo ready
while :; do sleep 1000 & wait $!; done`

const unitFile = `[Service]
ExecStart=/usr/bin/docker run --network none -v /run/flood.sh:/flood.sh:ro ${busyboxImage} sh /flood.sh %i
[X-Fleet]
MachineMetadata=engine=flood
`

interface Reader {
  readonly name: string
  readonly host: string
  /** Starts readers in the background. They write to `/run/out/*`, beginning with the last line of each container. */
  readonly command: string
}

const jangadaCommand = `jangada logs -f -n 1 'flood@*' >/run/out/all 2>/run/errors & echo $! >>/run/readers`
const readers: readonly Reader[] = [
  {
    name: 'docker logs -f',
    host: 'n1',
    command: `for id in $(docker ps -q); do docker logs -f -n 1 $id >/run/out/$id 2>/run/errors & echo $! >>/run/readers; done`,
  },
  { name: "jangada logs -f on the containers' machine", host: 'n1', command: jangadaCommand },
  { name: 'jangada logs -f on another machine', host: 'n2', command: jangadaCommand },
]

/** Each run measures all readers, one after the other, so that they are compared under the same conditions. */
export function benchLogs(
  options: LogsOptions,
  progress: (line: string) => void,
): Promise<Figure[]> {
  const { runs, containers, linesEach } = options
  return withRack({ hosts: 2, metadata: { n1: { engine: 'flood' } } }, async (rack) => {
    const pids = await startContainers(rack, options)
    // This warm-up is not counted. Without it, only the first reader would have a cold start.
    await measure(rack, readers[0] as Reader, pids, options)
    const seconds = readers.map((): number[] => [])
    for (let run = 1; run <= runs; run += 1) {
      for (const [at, reader] of readers.entries()) {
        seconds[at]?.push(await measure(rack, reader, pids, options))
        progress(`run ${run}: ${reader.name}: ${seconds[at]?.at(-1)?.toFixed(2)} s`)
      }
    }
    const [dockerSeconds = []] = seconds
    return readers.flatMap(({ name }, at): Figure[] => {
      const samples = seconds[at] ?? []
      const rates = samples.map((each) => (containers * linesEach) / each)
      const ratios = samples.map((each, run) => each / (dockerSeconds[run] ?? NaN))
      const rate = { name: `${name}: lines/s`, value: median(rates), samples: rates }
      const ratio = {
        name: `${name}: time / Docker's time`,
        value: median(ratios),
        samples: ratios,
      }
      return [
        { ...rate, unit: '', goal: Infinity },
        ...(at === 0 ? [] : [{ ...ratio, unit: 'x', goal: timeRatioGoal } as const]),
      ]
    })
  })
}

const shell = (rack: Rack, host: string, text: string): Promise<string> =>
  rack.sh(host, ['sh', '-ec', text], { timeoutMs })

/** Resolves with the process ids of the containers. */
async function startContainers(
  rack: Rack,
  { containers, linesEach }: LogsOptions,
): Promise<readonly string[]> {
  await rack.sh('n1', ['sh', '-c', 'cat >/run/flood.sh'], { input: script(linesEach) })
  await rack.sh('n1', ['sh', '-c', 'cat >/run/flood@.service'], { input: unitFile })
  await jangada(
    rack,
    'n1',
    'start',
    '--no-block',
    '/run/flood@.service',
    `flood@{1..${containers}}`,
  )
  await waitForStatus(rack, 'n1', 'all containers run', ({ units }) => {
    return units.filter(({ active }) => active === 'active').length === containers
  })
  return (await shell(rack, 'n1', `docker inspect -f '{{.State.Pid}}' $(docker ps -q)`))
    .trim()
    .split('\n')
}

/**
 * Resolves with the seconds that the reader takes to receive all lines. Rejects if a line is lost, repeated or out of
 * order.
 */
async function measure(
  rack: Rack,
  { name, host, command }: Reader,
  pids: readonly string[],
  { containers, linesEach }: LogsOptions,
): Promise<number> {
  const bytes = `$(( $(stat -c '%s +' /run/out/*) 0 ))`
  const ready = `until [ "$(cat /run/out/* | wc -l)" -ge ${containers} ]; do sleep 0.1; done`
  const readyBytes = Number(
    await shell(rack, host, `mkdir /run/out; ${command}\n${ready}; echo ${bytes}`),
  )
  // `jangada logs` prefixes each line with a label. All labels have the same length.
  const labelBytes = readyBytes / containers - 'ready\n'.length
  const allBytes = 2 * readyBytes + containers * linesEach * (labelBytes + lineBytes)
  const startedMs = rack.clock.monotonicMs()
  await Promise.all([
    shell(rack, 'n1', `kill -USR1 ${pids.join(' ')}`),
    shell(rack, host, `until [ ${bytes} -ge ${allBytes} ]; do sleep 0.1; done`),
  ])
  const seconds = (rack.clock.monotonicMs() - startedMs) / 1000
  const count = `NF >= 3 && $NF != "ready" { all++; if ($(NF-1) == ++next_of[$(NF-2)]) right++ } END { print all, right }`
  const counts = await shell(
    rack,
    host,
    `kill $(cat /run/readers); awk '${count}' /run/out/*; cat /run/errors; rm -r /run/out /run/readers`,
  )
  const expected = `${containers * linesEach} ${containers * linesEach}\n`
  if (counts.startsWith(expected)) return seconds
  throw new Error(`${name}: the lines, and the lines that are in order: ${counts}`)
}
