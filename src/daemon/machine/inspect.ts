/** Collects the facts for the checks of this machine (`core/conditions/checks`). */
import { existsSync } from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { type Finding, groupFindings } from '../../core/conditions/checks/finding.ts'
import {
  cgroupControllers,
  type Inspection,
  kernelOptions,
  programs,
  toWord,
} from '../../core/conditions/checks/inspection.ts'
import { checkMachine } from '../../core/conditions/checks/machine.ts'
import { bytesPercent, inodesPercent } from '../../core/image-gc/choose-images.ts'
import { identityPath } from '../../node/enrol/identity-files.ts'
import { hasProgram } from '../../platform/commands.ts'
import { dockerContainers } from '../../platform/docker/docker.ts'
import { readDiskSpace } from '../../platform/host/limits.ts'
import * as requirements from '../../platform/host/requirements.ts'

export interface InspectConfig {
  readonly stateDirectory: string
  readonly dockerSocket: string
  /** The TCP ports that must be free. */
  readonly freePorts: readonly number[]
}

export interface LocalCheck {
  /** The state directory belongs to a cluster. */
  readonly isInCluster: boolean
  readonly findings: readonly Finding[]
}

/** The first request may start the engine, through docker.socket. */
const engineStartMs = 30_000

/** For a command that has no node to ask. */
export const checkThisMachine = async (config: InspectConfig): Promise<LocalCheck> => ({
  isInCluster: existsSync(path.join(config.stateDirectory, identityPath)),
  findings: groupFindings(checkMachine(await inspectMachine(config, engineStartMs))),
})

/** Never rejects. Does not resolve while the disk hangs. */
export async function inspectMachine(
  { stateDirectory, dockerSocket, freePorts }: InspectConfig,
  engineTimeoutMs?: number,
): Promise<Inspection> {
  const [engine, isClockSynchronised] = await Promise.all([
    inspectEngine(dockerSocket, engineTimeoutMs),
    requirements.isClockSynchronised(),
  ])
  const kernel = os.release()
  return {
    isRoot: process.getuid?.() === 0,
    kernel: toWord(kernel),
    ...(engine && { engine }),
    missingPrograms: await filter(programs, async (program) => !(await hasProgram(program))),
    missingKernelOptions: await requirements.missingKernelOptions('/', kernel, kernelOptions),
    missingControllers: await requirements.missingControllers('/', cgroupControllers),
    takenPorts: await filter([...new Set(freePorts)], requirements.isPortTaken),
    ...(isClockSynchronised !== undefined && { isClockSynchronised }),
    stateDisk: await inspectDisk(stateDirectory),
  }
}

async function filter<T>(items: readonly T[], test: (item: T) => Promise<boolean>): Promise<T[]> {
  const results = await Promise.all(items.map(test))
  return items.filter((_, at) => results[at])
}

async function inspectEngine(
  socketPath: string,
  readTimeoutMs: number | undefined,
): Promise<Inspection['engine']> {
  const engine = dockerContainers({ socketPath, ...(readTimeoutMs && { readTimeoutMs }) })
  const info = await engine.info().catch(() => undefined)
  if (info === undefined) return undefined
  const { version, liveRestore, unsupported } = info
  return { version: toWord(version), liveRestore, ...(unsupported && { unsupported }) }
}

async function inspectDisk(stateDirectory: string): Promise<Inspection['stateDisk']> {
  const { path: directory, isWritable } = await requirements.findDirectory(stateDirectory)
  const space = await readDiskSpace(directory).catch(() => undefined)
  const use = space && {
    freeBytes: space.freeBytes,
    bytesPercent: bytesPercent(space),
    inodesPercent: Math.max(0, inodesPercent(space)),
  }
  return { path: toWord(directory), isWritable, ...(use && { use }) }
}
