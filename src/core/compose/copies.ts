/** `x-copies`, `x-copy-interval` and `x-failover` of a top-level volume give services the `Volume…=` keys of a unit file. */
import { nearestWord } from '../../base/text/nearest.ts'
import {
  completePolicy,
  strictestPolicy,
  type VolumePolicy,
} from '../../base/units/volume-policy.ts'
import { networkFileSystems } from '../units/docker/volumes.ts'
import { copyKeys, declaredName } from './declarations.ts'
import { type Flag, namedVolumesOf, type ServicePlan } from './plan.ts'
import { durationMs } from './process.ts'
import type { Field } from './values.ts'

/** A volume that asks for copies. */
interface Request {
  readonly key: string
  readonly name: string
  readonly policy: VolumePolicy
}

/**
 * The volumes of a group are copied together, so each of its services gets the strictest of their policies.
 * `companionsOf` returns a service and the others of its group in the whole file, so that the result does not depend on
 * which `services` were chosen.
 */
export function assignCopies(
  project: string,
  root: Field,
  services: readonly ServicePlan[],
  companionsOf: (service: ServicePlan) => readonly ServicePlan[],
): void {
  const requests = root
    .get('volumes')
    .entries()
    .flatMap(([key, declared]) => readRequest(project, key, declared) ?? [])
  for (const service of services) {
    const field = root.get('services').get(service.name)
    for (const key of copyKeys) field.get(key).rejectIfSet('write it in a volume at the top level')
    const mounted = requests.length === 0 ? [] : companionsOf(service).flatMap(namedVolumesOf)
    const causes = requests.filter(({ name }) => mounted.includes(name))
    const policy = strictestPolicy(causes.map((each) => each.policy))
    if (policy === undefined) continue
    service.volumePolicy = policy
    if (policy.failover !== undefined) limitFencing(service, policy.failover.afterMs)
    checkService(service, field, causes)
  }
}

/** A failover sets the time of the services with volumes. It also waits for the others of their group. */
function limitFencing(service: ServicePlan, failoverMs: number): void {
  if (service.fencingTimeoutMs === undefined) return
  if (namedVolumesOf(service).length > 0) delete service.fencingTimeoutMs
  else service.fencingTimeoutMs = Math.min(service.fencingTimeoutMs, failoverMs)
}

function checkService(service: ServicePlan, field: Field, causes: readonly Request[]): void {
  const { replicas, machine, hasHostPathData, update } = service
  const copied = causes.find(({ policy }) => policy.copies > 1)?.key
  const failsOver = causes.find(({ policy }) => policy.failover !== undefined)?.key
  const refuse = (at: Field, reason: string): void =>
    at.error(`the volume ${copied ?? causes[0]?.key} cannot have copies, because ${reason}`)
  if (replicas === 'global')
    return refuse(field.get('deploy').get('mode'), 'a global service has one on each machine')
  if (copied !== undefined && hasHostPathData)
    refuse(
      field.get('volumes'),
      'a writable host path ties it to one machine. Use a named volume, add :ro, or list the path under x-shared-paths or x-disposable-paths',
    )
  if (service.flags.some(isLocalWithOptions))
    refuse(
      field.get('volumes'),
      'it must stay with a volume that has driver_opts, and is not on the network. For a tmpfs, use "type: tmpfs"',
    )
  if (copied !== undefined && machine !== undefined)
    refuse(
      field.get('deploy').get('placement').get('constraints'),
      `it must stay on ${machine}. Use a label that several machines have`,
    )
  if (failsOver === undefined || namedVolumesOf(service).length === 0) return
  const fencing = field.get('x-fencing')
  if (fencing.isMapping)
    fencing.get('after').warnIfSet(`x-failover of the volume ${failsOver} sets the time`)
  else if (fencing.text() === 'keep')
    fencing.warnIfSet(`x-failover of the volume ${failsOver} needs fencing`)
  if (update?.startsFirst !== true) return
  const order = field.get('deploy').get('update_config').get('order')
  order.error(
    `x-failover of the volume ${failsOver} does not let this service run twice. Use stop-first`,
  )
}

const isLocalWithOptions = ({ name, value = '' }: Flag): boolean =>
  name === 'mount' &&
  /,volume-driver=local,.*volume-opt=/.test(value) &&
  !networkFileSystems.has(/volume-opt=type=(\w+)/.exec(value)?.[1] ?? '')

function readRequest(project: string, key: string, declared: Field): Request | undefined {
  // Other extensions are ignored, but a typing mistake would silently leave the data without copies.
  for (const [other, field] of declared.entries()) {
    if (!other.startsWith('x-') || copyKeys.includes(other)) continue
    const similar =
      nearestWord(other, copyKeys) ?? copyKeys.find((each) => other.startsWith(each.slice(0, 5)))
    if (similar !== undefined) field.error(`Jangada has no such key: did you mean ${similar}?`)
  }
  const policy = readPolicy(declared)
  if (policy === undefined) return undefined
  const { name, isExternal } = declaredName(project, key, declared)
  const refuse = (at: string, reason: string) => declared.get(at).error(reason)
  if (isExternal)
    return refuse('external', 'only the project that owns a volume can ask for copies. Use "name"')
  if ((declared.get('driver').text() ?? 'local') !== 'local')
    return refuse('driver', 'only a volume of the driver "local" can have copies')
  if (declared.get('driver_opts').isSet)
    return refuse('driver_opts', 'a volume with options cannot have copies')
  if (name.includes('.Node.'))
    return refuse('name', 'each machine has its own volume of this name, which cannot have copies')
  return { key, name, policy }
}

function readPolicy(declared: Field): VolumePolicy | undefined {
  const copies = declared.get('x-copies')
  const intervalMs = declared.get('x-copy-interval')
  const failover = declared.get('x-failover')
  const failsOver = failover.isMapping || failover.boolean() === true
  if (!copies.isSet && !intervalMs.isSet && !failsOver) return undefined
  const [afterMs, maxLossMs] = failover.isMapping
    ? [failover.get('after'), failover.get('max-loss')]
    : []
  if (failover.isMapping) failover.rejectOtherKeys()
  return completePolicy(
    {
      copies: copies.count(),
      intervalMs: durationMs(intervalMs),
      afterMs: afterMs && durationMs(afterMs),
      maxLossMs: maxLossMs && durationMs(maxLossMs),
    },
    failsOver,
    (setting, reason) => ({ copies, intervalMs, afterMs, maxLossMs })[setting]?.error(reason),
  )
}
