/**
 * `npm run bench -- power-on`: powers on a blank machine with UEFI. It measures the time until the machine is ready,
 * the bytes that it receives meanwhile, and the frames until its kernel starts. Each boot gets a new cluster. `--baseline`
 * selects another build to compare with. The two builds take turns on identical simulated test clusters (racks), so
 * both have the same virtual hardware and the same network.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import { assertPresent } from '../../../src/base/assert.ts'
import { digestOfFile } from '../../../src/platform/crypto/digest.ts'
import { serialLog } from '../../../rack/blank.ts'
import { clusterStateDir } from '../../../rack/cluster.ts'
import { hostNames, retryJangada } from '../../../rack/demo/expected-state.ts'
import { binaryFile, imageFile, startScript } from '../../../rack/demo/scripts.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { tail } from '../../../rack/processes/logs.ts'
import { portName } from '../../../rack/names.ts'
import { inNetwork } from '../../../rack/network/network.ts'
import { runOrThrow } from '../../../rack/processes/processes.ts'
import type { Rack } from '../../../rack/rack.ts'
import { until } from '../../../rack/until.ts'
import { type Figure, median } from '../figures.ts'
import { withRack } from '../rack.ts'

const goals = { megabytes: 195 }
/** For each figure, beside a baseline with the same release of Debian. */
const ratioGoal = 1.1
const logFile = path.join(import.meta.dirname, '../../../.cache/bench-image.log')
const blankMachine = 'b1'
const wait = { timeoutMs: 600_000, pollMs: 250 }
/** The unit of the times in /proc/PID/stat. */
const ticksPerSecond = 100

export interface PowerOnOptions {
  readonly runs: number
  /** Compresses the system image less. It is built minutes sooner, but is larger than that of a release. */
  readonly isQuickImage: boolean
  /** The checkout to compare with. Its binary and its system image must already be built. */
  readonly baseline?: string | undefined
}

interface Build {
  readonly name: string
  readonly binary: string
  readonly image: string
  readonly boots: Boot[]
}

interface Boot {
  readonly seconds: number
  /** Unlike `seconds`, this leaves out the time in which QEMU waits for a processor. */
  readonly processorSeconds: number
  readonly megabytes: number
  /** Frames in both directions, until the kernel starts. */
  readonly frames: number
  /** A machine can be ready before its container engine. It starts units only after this time. */
  readonly engineSeconds: number
}

const measures = [
  { key: 'seconds', name: 'power-on to ready', unit: 's' },
  { key: 'processorSeconds', name: 'processor time of QEMU', unit: 's' },
  { key: 'megabytes', name: 'received by the machine', unit: 'MB' },
  { key: 'frames', name: 'frames until the kernel starts', unit: '' },
  { key: 'engineSeconds', name: 'power-on until the engine answers', unit: 's' },
] as const

export async function benchPowerOn(
  { runs, isQuickImage, baseline }: PowerOnOptions,
  onProgress: (line: string) => void,
): Promise<Figure[]> {
  // Always rebuild the image. An existing one could be outdated, or be a larger variant left by the tests or the demo.
  onProgress(`building the system image; see ${logFile}`)
  await startScript('build-image.mjs', { logFile, args: isQuickImage ? ['--quick'] : [] }).finished
  const own = findBuild('this build', path.dirname(binaryFile))
  const other =
    baseline === undefined ? undefined : findBuild('baseline', path.resolve(baseline, 'dist'))
  for (let run = 1; run <= runs; run += 1) {
    for (const build of other === undefined ? [own] : [other, own]) {
      const options = {
        hosts: 3,
        blanks: [{ firmware: 'uefi' as const }],
        bootLink: 'eth0',
        binary: build.binary,
      }
      const boot = await withRack(options, async (rack) => {
        await prepareBootFiles(rack, build.image)
        return measureBoot(rack)
      })
      build.boots.push(boot)
      const values = measures.map(
        ({ key, name, unit }) => `${name} ${boot[key].toFixed(1)} ${unit}`,
      )
      onProgress(`run ${run}, ${build.name}: ${values.join(', ')}`)
    }
  }
  return figuresOf(own, other)
}

function findBuild(name: string, directory: string): Build {
  const binary = path.join(directory, path.basename(binaryFile))
  const image = path.join(directory, path.basename(imageFile))
  for (const file of [binary, image]) {
    if (!existsSync(file))
      throw new Error(`${file} is missing; run "npm run build" and "npm run build:image" there`)
  }
  return { name, binary, image, boots: [] }
}

/**
 * Resolves when every host has the image and is no longer compressing its binary. An older baseline does not replicate
 * images between hosts, so the image is imported on each host. That baseline does not compress its binary either, so
 * this function waits for unfinished files to disappear, not for a compressed file to appear.
 */
async function prepareBootFiles(rack: Rack, image: string): Promise<void> {
  const { sha256 } = await digestOfFile(image)
  for (const host of hostNames(rack))
    await retryJangada(rack, host, 'boot', 'image', 'import', image, '--sha256', sha256)
  for (const host of hostNames(rack)) {
    await until(rack.clock, { what: `${host} has compressed its binary`, ...wait }, async () => {
      const unfinished = await rack.sh(host, ['find', clusterStateDir, '-name', '*.zst.part'])
      return unfinished === '' || undefined
    })
  }
}

async function measureBoot(rack: Rack): Promise<Boot> {
  const hosts = hostNames(rack)
  const startedMs = rack.clock.monotonicMs()
  const elapsedSeconds = () => (rack.clock.monotonicMs() - startedMs) / 1000
  await rack.powerOnBlank(blankMachine)
  const errorDetails = () => tail(serialLog(rack.spec, blankMachine), 20)
  await until(
    rack.clock,
    { what: 'the kernel starts', errorDetails, ...wait },
    async () => (await errorDetails()).includes('jangada-boot:') || undefined,
  )
  const { rx, tx } = await portCounters(rack)
  await until(rack.clock, { what: `${blankMachine} is ready`, errorDetails, ...wait }, async () => {
    const { machines } = await statusOf(rack, 'n1')
    return machines.find(({ name, status }) => status === 'ready' && !hosts.includes(name))
  })
  const atReady = {
    seconds: elapsedSeconds(),
    processorSeconds: await qemuProcessorSeconds(rack),
    megabytes: (await portCounters(rack)).tx.bytes / 1e6,
    frames: rx.packets + tx.packets,
  }
  await until(
    rack.clock,
    { what: 'the engine answers', errorDetails, ...wait },
    async () => (await errorDetails()).includes('connected to the container engine') || undefined,
  )
  return { ...atReady, engineSeconds: elapsedSeconds() }
}

async function qemuProcessorSeconds(rack: Rack): Promise<number> {
  const pid = assertPresent((await rack.ls()).blanks[0]?.qemuPid ?? undefined, 'QEMU runs')
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8')
  const [user, system] = stat
    .replace(/^.*\) /, '')
    .split(' ')
    .slice(11)
  return (Number(user) + Number(system)) / ticksPerSecond
}

type Counters = Record<'rx' | 'tx', { readonly bytes: number; readonly packets: number }>

/** The traffic of this boot: each power-on creates a new switch port. `tx` is what the machine has received. */
async function portCounters(rack: Rack): Promise<Counters> {
  const show = ['ip', '-json', '-statistics', 'link', 'show', portName(blankMachine)]
  const output = await runOrThrow([...inNetwork(rack.spec.switch.pid), ...show])
  const [port] = JSON.parse(output) as { stats64: Counters }[]
  return assertPresent(port, 'the port of the machine').stats64
}

function figuresOf(own: Build, baseline: Build | undefined): Figure[] {
  return measures.flatMap(({ key, name, unit }): Figure[] => {
    const figureOf = (build: Build, goal: number): Figure => {
      const samples = build.boots.map((boot) => boot[key])
      return { name: `${name}: ${build.name}`, unit, value: median(samples), goal, samples }
    }
    const ours = figureOf(own, key === 'megabytes' ? goals.megabytes : Infinity)
    if (baseline === undefined) return [ours]
    const theirs = figureOf(baseline, Infinity)
    const samples = ours.samples.map((value, run) => value / (theirs.samples[run] ?? NaN))
    const ratio = { name: `${name}: ratio`, value: median(samples), goal: ratioGoal, samples }
    return [ours, theirs, { ...ratio, unit: 'x' }]
  })
}
