/** Builds a rack, opens an existing one, or takes one down, even if another process built it. */
import { randomUUID } from 'node:crypto'
import { mkdir, rm, rmdir } from 'node:fs/promises'
import path from 'node:path'
import { JangadaError } from '../../src/base/errors.ts'
import {
  killAll,
  machinesWithCgroups,
  readCgroupLayout,
  removeCgroups,
} from '../processes/cgroups.ts'
import type { Firmware } from '../firmware.ts'
import { buildBusyboxImage } from './images.ts'
import {
  blankMac,
  blanksMax,
  cgroupName,
  checkMachineName,
  checkRackName,
  defaultRackName,
  defaultStateDir,
  hostAddress,
  hostMac,
  hostsMax,
  rackPaths,
  switchName,
} from '../names.ts'
import { announceRouter, switchUp } from '../network/network.ts'
import { isAlive } from '../processes/processes.ts'
import { Rack } from '../rack.ts'
import { checkCgroups, checkRequirements, checkSystem } from './requirements.ts'
import type { BlankSpec, HostSpec, RackSpec } from '../spec.ts'
import { readJson, readSpec, writeJson } from '../spec.ts'
import { type RackDependencies, orUndefined } from '../until.ts'

/**
 * The default memory of a blank machine. The system image's root file system fits in this amount, which is also the
 * smallest with which machines booted quickly.
 */
const blankMemoryMbDefault = 1024
const blankCpusDefault = 1

export interface BlankOptions {
  readonly name?: string
  readonly uuid?: string
  readonly mac?: string
  readonly memoryMb?: number
  readonly cpus?: number
  readonly diskBytes?: number
  readonly firmware?: Firmware
}

export interface RackOptions {
  readonly name?: string
  readonly stateDir?: string
  /** How many hosts (`n1`, `n2`, …), or their names. */
  readonly hosts: number | readonly string[]
  /**
   * The number of blank machines (`b1`, …), or the options for each one. `rackUp` does not switch them on; call
   * `powerOnBlank` for that.
   */
  readonly blanks?: number | readonly BlankOptions[]
  /** The path of the `jangada` binary. */
  readonly binary?: string
  /**
   * Image files in the format of `docker load`. Every engine loads them, in addition to busybox.
   */
  readonly imageTars?: readonly string[]
  /**
   * The factor by which the rack's clocks run slower than real time (see `SlowClock`). This option needs Debian's
   * package `libfaketime`.
   */
  readonly slowdown?: number
  /**
   * Work that needs the hosts but not their engines, such as forming a cluster. `rackUp` waits for it. If it fails,
   * `rackUp` rejects, but keeps the rack with its logs.
   */
  readonly whileEnginesStart?: (rack: Rack) => Promise<void>
}

export interface RackLocation {
  readonly name?: string
  readonly stateDir?: string
}

const resolveLocation = (options: RackLocation): { name: string; stateDir: string } => {
  const name = checkRackName(options.name ?? defaultRackName)
  return { name, stateDir: path.resolve(options.stateDir ?? defaultStateDir(name)) }
}

/**
 * Builds a rack and starts all hosts at the same time. Resolves when every engine answers and has its images.
 * An existing rack of the same name, complete or damaged, is taken down first. When a step fails, everything
 * that was built is taken down again.
 *
 * Throws `JGD_NEEDS_LINUX`, `JGD_NEEDS_ROOT`, `JGD_USAGE`, or `JGD_RACK`.
 */
export async function rackUp(deps: RackDependencies, options: RackOptions): Promise<Rack> {
  const { name, stateDir } = resolveLocation(options)
  const hosts = hostSpecs(options.hosts)
  const blanks = blankSpecs(options.blanks ?? 0)
  checkDistinct([...hosts, ...blanks].map((machine) => machine.name))
  await checkRequirements({
    blanks: blanks.length > 0,
    uefi: blanks.some(({ firmware = 'bios' }) => firmware !== 'bios'),
  })
  const layout = await readCgroupLayout()
  checkCgroups(layout)
  await rackDown(deps, { name, stateDir })
  let rack: Rack
  let work: Promise<void> | undefined
  try {
    await mkdir(stateDir, { recursive: true })
    const paths = rackPaths(stateDir)
    const marker = { version: 1, name, stateDir, hosts, blanks, binary: options.binary }
    // Write a preliminary spec first: `rackDown` removes the directory only if it contains a spec with this rack's
    // name.
    await writeJson(paths.spec, marker)
    const switchProcess = await switchUp(deps, layout, name, paths.switch)
    const { slowdown } = options
    const spec: RackSpec = {
      ...marker,
      version: 1,
      switch: switchProcess,
      ...(slowdown !== undefined && { slowClock: { slowdown, sinceMs: deps.clock.wallMs() } }),
    }
    await writeJson(paths.spec, spec)
    if (blanks.length > 0) await announceRouter(layout, name, paths.switch, switchProcess.pid)
    rack = new Rack(deps, layout, spec)
    const busybox = buildBusyboxImage(paths.images)
    await allFinished([busybox, ...hosts.map((host) => rack.bootHost(host.name))])
    work = options.whileEnginesStart?.(rack)
    const tars = [await busybox, ...(options.imageTars ?? [])]
    const engines = hosts.map((host) => loadImages(rack, host.name, tars))
    await allFinished([...engines, work?.catch(() => undefined)])
  } catch (error) {
    await orUndefined(rackDown(deps, { name, stateDir }))
    throw error
  }
  await work
  return rack
}

async function loadImages(rack: Rack, host: string, tars: readonly string[]): Promise<void> {
  await rack.hostUp(host)
  for (const tar of tars) await rack.loadImage(host, tar)
}

/** Like `Promise.all`, but waits for all even when one fails, so that nothing is still starting during the cleanup. */
async function allFinished(tasks: readonly unknown[]): Promise<void> {
  const failed = (await Promise.allSettled(tasks)).find((result) => result.status === 'rejected')
  if (failed !== undefined) throw failed.reason
}

/** Opens an existing rack, even if another process built it. Throws `JGD_RACK` when there is none. */
export async function openRack(deps: RackDependencies, options: RackLocation = {}): Promise<Rack> {
  checkSystem(process.platform, process.getuid?.())
  const { name, stateDir } = resolveLocation(options)
  const spec = await readSpec(name, stateDir)
  if (await isAlive(spec.switch)) return new Rack(deps, await readCgroupLayout(), spec)
  throw new JangadaError('JGD_RACK', `rack "${name}" is incomplete: its switch is missing`, {
    hint: 'Run "jangada-rack down" to remove the rest, then "jangada-rack up".',
  })
}

/** Whether a rack of this name is up. False when it is absent or damaged. */
export async function rackIsUp(options: RackLocation = {}): Promise<boolean> {
  const { name, stateDir } = resolveLocation(options)
  const spec = await readJson<RackSpec>(rackPaths(stateDir).spec)
  return spec?.name === name && (await isAlive(spec.switch))
}

/**
 * Takes down everything that has the rack's name: processes, with their namespaces and mounts; cgroups; and,
 * unless `keepState`, the state directory. This function also works on a damaged or missing rack, because it finds the
 * machines by their cgroup names, not in a state file. Resolves with true if anything existed.
 */
export async function rackDown(
  deps: RackDependencies,
  options: RackLocation & { readonly keepState?: boolean } = {},
): Promise<boolean> {
  checkSystem(process.platform, process.getuid?.())
  const { name, stateDir } = resolveLocation(options)
  const layout = await readCgroupLayout()
  const machines = await machinesWithCgroups(layout, name)
  if (machines.length > 0) deps.log.info('removing a rack', { rack: name, machines })
  const remove = async (machine: string): Promise<void> => {
    await killAll(deps, layout, cgroupName(name, machine))
    await removeCgroups(deps, layout, cgroupName(name, machine))
  }
  await Promise.all(machines.filter((machine) => machine !== switchName).map(remove))
  if (machines.includes(switchName)) await remove(switchName)
  const hadState = options.keepState !== true && (await removeState(name, stateDir))
  return machines.length > 0 || hadState
}

async function removeState(name: string, stateDir: string): Promise<boolean> {
  const spec = await readJson<Partial<RackSpec>>(rackPaths(stateDir).spec)
  const isOurs = spec?.name === name
  if (isOurs) await rm(stateDir, { recursive: true, force: true, maxRetries: 5 })
  // rmdir removes a directory only when it is empty. The parent stays, because another rack may be starting in it.
  await orUndefined(rmdir(stateDir))
  return isOurs
}

function hostSpecs(hosts: number | readonly string[]): HostSpec[] {
  const names =
    typeof hosts === 'number' ? Array.from({ length: hosts }, (_, i) => `n${i + 1}`) : hosts
  checkCount('hosts', names.length, hostsMax)
  return names.map((name, position) => {
    const index = position + 1
    return {
      kind: 'host',
      name: checkMachineName(name),
      index,
      address: hostAddress(index),
      mac: hostMac(index),
      uuid: randomUUID(),
    }
  })
}

function blankSpecs(blanks: number | readonly BlankOptions[]): BlankSpec[] {
  const wanted =
    typeof blanks === 'number' ? Array.from({ length: blanks }, (): BlankOptions => ({})) : blanks
  checkCount('blank machines', wanted.length, blanksMax)
  return wanted.map((blank, position) => ({
    kind: 'blank',
    name: checkMachineName(blank.name ?? `b${position + 1}`),
    mac: blank.mac ?? blankMac(position + 1),
    uuid: blank.uuid ?? randomUUID(),
    memoryMb: blank.memoryMb ?? blankMemoryMbDefault,
    cpus: blank.cpus ?? blankCpusDefault,
    ...(blank.diskBytes === undefined ? {} : { diskBytes: blank.diskBytes }),
    ...(blank.firmware === undefined ? {} : { firmware: blank.firmware }),
  }))
}

function checkCount(what: string, count: number, max: number): void {
  if (Number.isSafeInteger(count) && count >= 0 && count <= max) return
  throw new JangadaError('JGD_USAGE', `a rack cannot have ${count} ${what}`, {
    hint: `Use 0 to ${max}.`,
  })
}

function checkDistinct(names: readonly string[]): void {
  const duplicate = names.find((name, position) => names.indexOf(name) !== position)
  if (duplicate === undefined) return
  throw new JangadaError('JGD_USAGE', `two machines of the rack have the name "${duplicate}"`)
}
