/**
 * Builds the request body with which the engine creates the container of a unit: reads the environment files,
 * and adds labels and variables.
 */
import { blobOfImage } from '../../base/units/blobs.ts'
import type { ContainerSpec } from '../../base/units/container-spec.ts'
import { JangadaError } from '../../base/errors.ts'
import type { ClusterId, MachineId } from '../../base/ids.ts'
import { fencingTimesOf } from '../../base/units/placement-rules.ts'
import {
  givenNameLabel,
  jobLabel,
  registryDigestLabel,
  writeLabels,
} from '../../core/reconcile/labels.ts'
import type { Action } from '../../core/reconcile/types.ts'
import { containerFor } from '../../core/units/container.ts'
import { containerInMode } from '../../core/units/docker/setters.ts'
import { environmentFileBytesMax } from '../../core/units/syntax/environment.ts'
import { redactValues } from '../../core/units/redaction.ts'
import type { ExpansionResult, ContainerUnitSpec } from '../../core/units/types.ts'
import type { Host } from '../../ports/host/host.ts'

/**
 * Maximum length of a chain of environment files. In a chain, a variable from one file is part of the next file's name.
 * No unit needs more.
 */
const fileRoundsMax = 4

export type ReadyContainer = Extract<ExpansionResult, { kind: 'ready' }>

export interface ContainerContext {
  readonly clusterId: ClusterId
  readonly machineId: MachineId
  readonly bootId: string
  readonly host: Pick<Host, 'hostname' | 'readTextFile'>
  /** The address at which other machines reach this one. */
  readonly address: () => string
  /**
   * Resolves a container name from a unit file to the engine's name for the running container on this machine.
   */
  readonly engineContainerName: (name: string) => string | undefined
}

/**
 * Builds the container spec for one start, with the agent's labels and variables. Rejects like `resolveContainer`.
 */
export async function containerForStart(
  context: ContainerContext,
  spec: ContainerUnitSpec,
  start: Extract<Action, { kind: 'start' }>,
): Promise<ReadyContainer> {
  const ready = await resolveContainer(context, spec)
  const container = withEngineNames(ready, context)
  return { ...ready, container: withAgentValues({ ...ready, container }, context, spec, start) }
}

/**
 * Replaces the names in `--link`, `--volumes-from` and `container:NAME`. Unit files use their own names for containers,
 * but the engine knows the containers by the names that the agent gave them.
 */
function withEngineNames(
  { container, sensitiveValues }: ReadyContainer,
  { engineContainerName }: ContainerContext,
): ContainerSpec {
  const resolve = (name: string, setting: string): string => {
    const engineName = engineContainerName(name)
    if (engineName !== undefined) return engineName
    const reason = `${setting}: no unit on this machine runs a container named ${name}`
    throw new JangadaError('JGD_UNIT_UNSUPPORTED', redactValues(reason, sensitiveValues))
  }
  if (container.HostConfig === undefined) return container
  const host = { ...container.HostConfig }
  host.Links &&= host.Links.map((link) => {
    const [name = '', alias = name] = link.split(':')
    return `${resolve(name, `--link ${link}`)}:${alias}`
  })
  host.VolumesFrom &&= host.VolumesFrom.map((source) =>
    source.replace(/^[^:]*/, (name) => resolve(name, `--volumes-from ${source}`)),
  )
  for (const field of ['NetworkMode', 'PidMode', 'IpcMode'] as const) {
    const name = containerInMode(host[field])
    if (name !== undefined) host[field] = `container:${resolve(name, `container:${name}`)}`
  }
  return { ...container, HostConfig: host }
}

/** Rejects with JGD_UNIT_UNSUPPORTED when the unit cannot start on this machine. The message lists the reasons. */
export async function resolveContainer(
  { host, machineId, address }: Pick<ContainerContext, 'host' | 'machineId' | 'address'>,
  spec: ContainerUnitSpec,
): Promise<ReadyContainer> {
  const files = new Map<string, string | null>()
  for (let round = 0; round < fileRoundsMax; round += 1) {
    const facts = { machineId, hostname: host.hostname(), address: address(), files }
    const result = containerFor(spec, facts)
    if (result.kind === 'ready') return requireListedBlobs(result, spec)
    if (result.kind === 'problem') {
      const reasons = result.problems.map(({ reason }) => reason).join('; ')
      throw new JangadaError('JGD_UNIT_UNSUPPORTED', reasons)
    }
    for (const path of result.paths) {
      files.set(path, await host.readTextFile(path, environmentFileBytesMax))
    }
  }
  throw new JangadaError(
    'JGD_UNIT_UNSUPPORTED',
    'its environment files refer to each other in a cycle',
  )
}

/**
 * Throws if the container uses a blob that is not in `spec.blobs`. The access checks for tokens and workers rely on
 * `spec.blobs`, and so does blob cleanup.
 */
function requireListedBlobs(ready: ReadyContainer, { blobs }: ContainerUnitSpec): ReadyContainer {
  const images = [ready.container.Image, ...ready.preStart.flatMap(({ image }) => image ?? [])]
  const used = [...images.map(blobOfImage), ...ready.blobMounts.map(({ digest }) => digest)]
  if (used.every((digest) => digest === undefined || blobs.includes(digest))) return ready
  throw new JangadaError(
    'JGD_UNIT_UNSUPPORTED',
    'a blob cannot depend on the machine or on an environment file',
  )
}

function withAgentValues(
  { container, stop }: ReadyContainer,
  { clusterId, machineId, bootId }: ContainerContext,
  spec: ContainerUnitSpec,
  { unit, generation, hash, restarts }: Extract<Action, { kind: 'start' }>,
): ContainerSpec {
  const { placement } = spec
  const owner = { clusterId, unit, generation, hash, bootId, restarts, stop }
  const fence = fencingTimesOf(placement)
  const labels = writeLabels({ ...owner, ...(fence && { fence }) })
  const variables = {
    JANGADA_UNIT: unit,
    JANGADA_GENERATION: String(generation),
    JANGADA_MACHINE: machineId,
  }
  // Drop the unit's own values of these variables: if a name occurs twice, a shell and a C library read
  // different values.
  const unitVariables = (container.Env ?? []).filter(
    (line) => !Object.hasOwn(variables, line.split('=', 1)[0] ?? ''),
  )
  const agentVariables = Object.entries(variables).map(([name, value]) => `${name}=${value}`)
  return {
    ...container,
    Env: [...unitVariables, ...agentVariables],
    Labels: {
      ...container.Labels,
      ...labels,
      // Set these labels even if they are empty, to override labels of the same names in the image.
      [jobLabel]: spec.job?.job ?? '',
      [registryDigestLabel]: '',
      // Scripts that run as root trust this label, so always overwrite any value from the unit file or the image.
      [givenNameLabel]: (spec.mayRunOnHost && spec.containerName) ?? '',
    },
  }
}
