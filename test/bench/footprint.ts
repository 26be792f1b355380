/**
 * Measures the memory use of a worker and of a voter, and the binary's size and start time.
 */
import { spawnSync } from 'node:child_process'
import { mkdtemp, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { StatusReport } from '../../src/node/api/status/response-schemas.ts'
import { sleep } from '../../src/ports/clock.ts'
import { nodeService } from '../../rack/cluster.ts'
import { binaryFile } from '../../rack/demo/scripts.ts'
import {
  addExpectedUnits,
  jangada,
  waitForUnits,
  type ExpectedUnits,
  waitForStatus,
  votersOf,
} from '../../rack/demo/expected-state.ts'
import { runOrThrow } from '../../rack/processes/processes.ts'
import type { Rack } from '../../rack/rack.ts'
import { type Figure, median } from './figures.ts'
import { withRack } from './rack.ts'

export interface FootprintOptions {
  readonly units: number
  /** The time for the garbage collector to free the memory that was needed only to start the units. */
  readonly settleSeconds: number
  /** How often the memory of each node is read. */
  readonly samples: number
  readonly zstdLevel: number
}

const sampleEveryMs = 5000
const startCount = 21

const unitFile = `[Service]
Restart=always
ExecStart=/usr/bin/docker run --pull never busybox:jangada sh -c 'trap "exit 0" TERM; \\
  while :; do sleep 1 & wait $$!; done'

[X-Fleet]
MachineMetadata=role=worker
`

const hosts = ['n1', 'n2', 'n3', 'n4']
/** This host joins as a worker, so it never has a Raft log or a copy of the store in memory. */
const worker = 'n4'

export async function benchFootprint(
  { units, settleSeconds, samples, zstdLevel }: FootprintOptions,
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  const binary = await binaryFigures(zstdLevel, progress)
  const memory = await withRack({ hosts: hosts.length, workers: [worker] }, async (rack) => {
    const isSettled = (status: StatusReport): boolean =>
      votersOf(status).length === 3 && status.machines.length === hosts.length
    const voters = votersOf(await waitForStatus(rack, 'n1', 'three voters and a worker', isSettled))
    await jangada(rack, 'n1', 'machine', 'label', worker, 'role=worker')
    const expected: ExpectedUnits = { rack, units: new Map() }
    const file = path.join(rack.spec.stateDir, 'footprint@.service')
    await writeFile(file, unitFile)
    const names = Array.from({ length: units }, (_, at) => `footprint@${at + 1}.service`)
    await addExpectedUnits(expected.units, file, names)
    await jangada(rack, 'n1', 'submit', file)
    await jangada(rack, 'n1', 'start', ...names)
    const status = await waitForUnits(expected, hosts)
    if (votersOf(status.status).includes(worker)) throw new Error(`${worker} has become a voter`)
    progress(`${units} units run on ${worker}, a worker; waiting ${settleSeconds} s`)
    await sleep(rack.clock, settleSeconds * 1000)
    const workerMemory = await memoryOf(rack, worker, samples)
    const voterSamples = await Promise.all(voters.map((name) => memoryOf(rack, name, samples)))
    const voter = voterSamples.toSorted((a, b) => median(b) - median(a))[0] ?? []
    return [
      newFigure(`memory of a worker with ${units} units`, 'MB', workerMemory, 110),
      newFigure('memory of a voter, the largest of three', 'MB', voter, 180),
    ]
  })
  return [...memory, ...binary]
}

const newFigure = (
  name: string,
  unit: Figure['unit'],
  samples: readonly number[],
  goal: number,
): Figure => ({ name, unit, value: median(samples), goal, samples })

/** Reads the resident memory several times, in MB (1e6 bytes). */
async function memoryOf(rack: Rack, host: string, count: number): Promise<number[]> {
  const samples: number[] = []
  while (samples.length < count) {
    if (samples.length > 0) await sleep(rack.clock, sampleEveryMs)
    const pid = await rack.servicePid(host, nodeService)
    const status = await rack.sh(host, ['cat', `/proc/${pid}/status`])
    const kibibytes = Number(/^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1])
    samples.push((kibibytes * 1024) / 1e6)
  }
  return samples
}

async function binaryFigures(
  zstdLevel: number,
  progress: (line: string) => void,
): Promise<Figure[]> {
  const timesMs = Array.from({ length: startCount }, () => {
    const startMs = performance.now()
    spawnSync(binaryFile, ['--version'])
    return performance.now() - startMs
  })
  progress('compressing the binary')
  const directory = await mkdtemp(path.join(tmpdir(), 'footprint-'))
  try {
    const compressed = path.join(directory, 'jangada.zst')
    const argv = ['zstd', '-q', `-${zstdLevel}`, '-T0', binaryFile, '-o', compressed]
    await runOrThrow(argv, { timeoutMs: 600_000 })
    const { size } = await stat(compressed)
    return [
      newFigure('start: jangada --version', 'ms', timesMs, 50),
      newFigure(`the binary, zstd -${zstdLevel}`, 'MB', [size / 1e6], 36),
    ]
  } finally {
    await rm(directory, { recursive: true })
  }
}
