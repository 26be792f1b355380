/**
 * An agent recognises its own containers by their names and labels. The engine stores both, so the agent finds its
 * containers again after a restart, even without its state directory.
 */
import { parseJson } from '../../base/encoding/parse-json.ts'
import { memoize } from '../../base/collections/memoize.ts'
import type { FencingTimes } from '../../base/units/fencing-times.ts'
import { fenceSliceOf, hostUnitLabel, type HostUnitOwner } from '../../base/units/host-units.ts'
import type { StopHooks, StopRule } from '../../base/units/lifecycle.ts'
import type { Generation, UnitName } from '../../base/ids.ts'
import { parseIpv4 } from '../../base/network/ipv4.ts'
import type { Attachment } from '../../base/network/overlay.ts'
import { fnv1a } from '../../base/encoding/fnv.ts'
import { containerNameOf } from '../../base/units/container-name.ts'
import { clusterLabel } from '../../base/units/container-spec.ts'

/** Every unit's container carries this label, in every cluster. */
export const unitContainerLabel = { name: 'jangada.kind', value: 'unit' } as const

export interface Ownership {
  readonly clusterId: string
  readonly unit: UnitName
  readonly generation: Generation
  readonly hash: string
  /** The boot id of the machine when the container was created. */
  readonly bootId: string
  /**
   * Identifies the engine process that created the container; it changes when the engine restarts. Absent with
   * live-restore, or when it is not known.
   */
  readonly engineInstance?: string
  /** The number of previous starts under the same placement. */
  readonly restarts: number
  /**
   * How to stop the container. Kept in the labels because the unit may have been deleted by the time the agent stops
   * it.
   */
  readonly stop: StopRule
  /**
   * The times for stopping the container when its machine is partitioned from the cluster (fencing). Present
   * only if the unit must never run on two machines at once.
   */
  readonly fence?: FencingTimes
  readonly overlay?: Attachment
  /** The settings of the container's networks, by name. Only networks that an agent has created are listed. */
  readonly networks?: ReadonlyMap<string, string>
}

const forEver = 'infinity'
/** This label is written just before the container is created, possibly long after the other labels. */
export const engineInstanceLabel = 'jangada.engine-instance'

/**
 * This label holds the `--name` of a container unit. Host units use the label to find that unit's container.
 */
export const givenNameLabel = 'jangada.name'

/** On the container of a job instance, this label holds the job's name. */
export const jobLabel = 'jangada.job'

/** The digest of the container's image in its registry. Empty unless the unit's revision can record it. */
export const registryDigestLabel = 'jangada.registry-digest'

/** Undefined for a container that is not a job instance. */
export const jobOf = ({
  labels,
}: {
  readonly labels: Readonly<Record<string, string>>
}): string | undefined => (labels[jobLabel] === '' ? undefined : labels[jobLabel])

/**
 * Writes all labels, even empty ones. Otherwise a container could inherit the omitted label from an image made with
 * `docker commit`.
 */
export function writeLabels(owner: Ownership): Record<string, string> {
  return {
    [unitContainerLabel.name]: unitContainerLabel.value,
    [clusterLabel]: owner.clusterId,
    'jangada.unit': owner.unit,
    'jangada.generation': String(owner.generation),
    'jangada.hash': owner.hash,
    'jangada.boot': owner.bootId,
    [engineInstanceLabel]: owner.engineInstance ?? '',
    'jangada.restarts': String(owner.restarts),
    'jangada.pre-stop': owner.stop.preStop ? JSON.stringify(owner.stop.preStop) : '',
    'jangada.stop-before': owner.stop.before.join(','),
    'jangada.stop-signal': owner.stop.signal ?? '',
    'jangada.stop-grace-ms': String(owner.stop.graceMs ?? forEver),
    'jangada.fence-timeout-ms': String(owner.fence?.timeoutMs ?? ''),
    'jangada.fence-grace-ms': String(owner.fence?.graceMs ?? ''),
    ...overlayLabels(owner.overlay),
    ...networkLabels(owner.networks),
  }
}

/** This label is written when the networks exist, after the other labels. It has one line for each network. */
export const networkLabels = (networks: Ownership['networks']): Record<string, string> => ({
  'jangada.networks': [...(networks ?? [])].map((each) => each.join(' ')).join('\n'),
})

const readNetworks = (text: string): ReadonlyMap<string, string> =>
  new Map(
    text.matchAll(/^(\S+) ([^\n]*)/gm).map(([, name = '', settings = '']) => [name, settings]),
  )

/** These labels are written when the container gets its address, after the other labels. */
export const overlayLabels = (overlay: Ownership['overlay']): Record<string, string> => ({
  'jangada.overlay-address': overlay?.address ?? '',
  'jangada.overlay-networks': overlay?.networks.join(',') ?? '',
  'jangada.overlay-internal': overlay?.isInternal ? 'true' : '',
  'jangada.overlay-hostname': overlay?.setsHostname ? 'true' : '',
})

function readAttachment(labels: Readonly<Record<string, string>>): Attachment | undefined {
  const address = labels['jangada.overlay-address'] ?? ''
  if (parseIpv4(address) === undefined) return undefined
  return {
    address,
    networks: labels['jangada.overlay-networks']?.split(',') ?? [],
    isInternal: labels['jangada.overlay-internal'] === 'true',
    setsHostname: labels['jangada.overlay-hostname'] === 'true',
  }
}

interface LabelledContainer {
  readonly id: string
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
}

/**
 * Returns the owner of a container; undefined when no agent has created the container. The name is checked too, because
 * labels alone do not prove ownership: `docker commit` copies them into the image, and every container of that image
 * inherits them. A name is not inherited, and only one container at a time can have it.
 */
export const ownerOf = memoize(({ id, name, labels }: LabelledContainer): Ownership | undefined => {
  const owner = readLabels(labels)
  if (owner === undefined) return undefined
  const plainName = engineNameOf(owner.unit, owner.generation)
  const names = [plainName, nameWithHash(plainName, owner.hash)]
  const bare = name.replace(hookSuffix, '')
  return names.some((each) => bare === each || bare === leftoverName(each, id)) ? owner : undefined
})

/** Undefined when `writeLabels` did not write these labels. Labels alone do not prove ownership: see `ownerOf`. */
export function readLabels(labels: Readonly<Record<string, string>>): Ownership | undefined {
  const clusterId = labels[clusterLabel]
  const unit = labels['jangada.unit']
  const hash = labels['jangada.hash']
  const generation = readCount(labels['jangada.generation'])
  const restarts = readCount(labels['jangada.restarts'])
  const graceText = labels['jangada.stop-grace-ms']
  const graceMs = graceText === forEver ? undefined : readCount(graceText)
  const signal = labels['jangada.stop-signal']
  if (clusterId === undefined || unit === undefined || hash === undefined) return undefined
  if (generation === undefined || restarts === undefined || signal === undefined) return undefined
  if (graceMs === undefined && graceText !== forEver) return undefined
  const fenceGraceMs = readCount(labels['jangada.fence-grace-ms'])
  const timeoutMs = readCount(labels['jangada.fence-timeout-ms']) ?? 0
  const before = labels['jangada.stop-before'] ?? ''
  const engineInstance = labels[engineInstanceLabel] ?? ''
  const overlay = readAttachment(labels)
  const preStop = readPreStop(labels['jangada.pre-stop'])
  const networksText = labels['jangada.networks'] ?? ''
  return {
    clusterId,
    unit: unit as UnitName,
    generation: generation as Generation,
    hash,
    bootId: labels['jangada.boot'] ?? '',
    restarts,
    stop: {
      before: before.split(',').filter(Boolean),
      signal: signal || undefined,
      graceMs,
      ...(preStop && { preStop }),
    },
    ...(overlay && { overlay }),
    ...(networksText !== '' && { networks: readNetworks(networksText) }),
    ...(engineInstance !== '' && { engineInstance }),
    ...(fenceGraceMs === undefined ? {} : { fence: { timeoutMs, graceMs: fenceGraceMs } }),
  }
}

/**
 * The id of the image for which a host unit's labels were written, or empty if it was not known. `docker commit` copies the
 * labels into an image with another id, so this label does not fit the containers that inherit it.
 */
const hostUnitImageLabel = 'jangada.host-unit-image'

/**
 * Adds labels to a host unit's request to create a container. The labels let the agent stop the container together
 * with its unit. With `Fencing=stop`, this function also disables the engine's restart policy, and puts the container
 * into a cgroup where the fencer can find it.
 */
export function labelHostUnitRequest(
  request: { readonly Labels?: object | null; readonly HostConfig?: object | null },
  unit: string,
  { clusterId, fence }: HostUnitOwner,
  imageId: string,
): object {
  const Labels = {
    ...request.Labels,
    [unitContainerLabel.name]: unitContainerLabel.value,
    [clusterLabel]: clusterId,
    [hostUnitImageLabel]: imageId,
    [hostUnitLabel]: unit,
  }
  if (fence === undefined) return { ...request, Labels }
  const fenced = { CgroupParent: fenceSliceOf(fence.id), RestartPolicy: { Name: 'no' } }
  return { ...request, Labels, HostConfig: { ...request.HostConfig, ...fenced } }
}

/** The host unit that has created a container; undefined for any other container. */
export function hostUnitOf(
  container: LabelledContainer & { readonly imageDigest: string },
): Pick<Ownership, 'clusterId' | 'unit'> | undefined {
  const { [hostUnitLabel]: unit, [clusterLabel]: clusterId } = container.labels
  // Ignore the label if an agent created the container. In that case the label comes from the unit file or the image.
  if (unit === undefined || clusterId === undefined || ownerOf(container) !== undefined)
    return undefined
  const imageId = container.labels[hostUnitImageLabel] || container.imageDigest
  return imageId === container.imageDigest ? { clusterId, unit: unit as UnitName } : undefined
}

/** The label of a foreign container may be anything. */
function readPreStop(text = ''): StopHooks | undefined {
  return text === '' ? undefined : (parseJson(text) as StopHooks | undefined)
}

function readCount(text: string | undefined): number | undefined {
  if (text === undefined || !/^\d{1,16}$/.test(text)) return undefined
  const value = Number(text)
  return Number.isSafeInteger(value) ? value : undefined
}

/**
 * The new name for a container that the engine cannot remove. Renaming frees the old name for the next container.
 */
export const leftoverName = (name: string, id: string): string => `${name}-left-${id.slice(0, 12)}`

/** Ends the name of a container whose post-start hooks have not succeeded yet. Unlike a label, a name can change. */
export const postStartSuffix = '.starting'

/** Ends the name of the container of a pre-start hook. `index` begins at 0. */
export const preStartSuffix = (index: number, ignoreFailure: boolean): string =>
  `.pre-start-${index + 1}${ignoreFailure ? '-optional' : ''}`

const hookSuffix = /\.(?:starting|pre-start-(\d+)(-optional)?)(?=$|-left-\w{12}$)/

/** False for the container of a pre-start hook, and for one that waits for its post-start hooks. */
export const isPastHooks = ({ name }: { readonly name: string }): boolean => !hookSuffix.test(name)

/** Undefined unless the container is that of a pre-start hook. */
export function preStartOf({ name }: { readonly name: string }) {
  const [, number, optional] = hookSuffix.exec(name) ?? []
  return number ? { index: Number(number) - 1, ignoreFailure: optional !== undefined } : undefined
}

/** Whether a container that has exited is a pre-start hook after which the start goes on. */
export function isDoneHook(container: {
  readonly name: string
  readonly exitCode?: number | undefined
}): boolean {
  const hook = preStartOf(container)
  return hook !== undefined && (container.exitCode === 0 || hook.ignoreFailure)
}

/** The name of a container that may start while the container of the previous unit file is still running. */
export const nameWithHash = (name: string, hash: string): string => `${name}.h${hash.slice(0, 8)}`

/**
 * The name of a unit's container in the engine: `shop-web-1.k3x9q2a` for `shop-web@1.service`. As with Swarm's tasks, a
 * suffix follows the name that people know. It differs for each placement, and keeps clear of the user's own containers.
 * Characters that the engine does not accept become underscores.
 */
export function engineNameOf(unit: string, generation: Generation): string {
  const legible = containerNameOf(unit)
    .replaceAll(/[^\w.-]/g, '_')
    .replace(/^[_.-]/, 'x$&')
  return `${legible}.${fnv1a(`${generation} ${unit}`).toString(36)}`
}
