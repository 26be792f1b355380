/**
 * `x-fencing: stop` gives services `Fencing=stop`, and `x-fencing: { after: 30s }` also `FencingTimeout=`. At the top level,
 * the key sets the default for all services.
 */
import { fencingTimeoutFault } from '../../base/units/fencing-times.ts'
import type { ServicePlan } from './plan.ts'
import { durationMs } from './process.ts'
import type { Field } from './values.ts'

function policyOf(owner: Field): 'keep' | 'stop' | undefined {
  const fencing = owner.get('x-fencing')
  return fencing.isMapping ? 'stop' : fencing.choice(['keep', 'stop'])
}

function timeoutMsOf(owner: Field): number | undefined {
  const fencing = owner.get('x-fencing')
  if (!fencing.isMapping) return undefined
  const after = fencing.get('after')
  fencing.rejectOtherKeys()
  const timeoutMs = durationMs(after)
  if (timeoutMs === undefined) return undefined
  const fault = fencingTimeoutFault(timeoutMs)
  return fault === undefined ? Math.round(timeoutMs) : after.error(fault)
}

/**
 * If one service of a group is fenced, the whole group is fenced. `groups` has the group of every service in the file,
 * so that the result does not depend on which `services` were chosen.
 */
export function assignFencing(
  root: Field,
  services: readonly ServicePlan[],
  groups: ReadonlyMap<string, string>,
): void {
  const defaultPolicy = policyOf(root)
  const defaultTimeoutMs = timeoutMsOf(root)
  const fieldOf = (name: string): Field => root.get('services').get(name)
  for (const service of services) {
    const { name, group, replicas, update } = service
    const field = fieldOf(name)
    if (replicas === 'global') {
      if (policyOf(field) === 'stop')
        field.get('x-fencing').error('a global service runs on every machine, and cannot be fenced')
      continue
    }
    const members = [...groups].flatMap(([other, itsGroup]) => (itsGroup === group ? other : []))
    const cause = [name, ...members].find(
      (each) => (policyOf(fieldOf(each)) ?? defaultPolicy) === 'stop',
    )
    if (cause === undefined) continue
    service.isFenced = true
    // A group starts elsewhere only after its longest time, so an earlier stop would gain nothing.
    const timeoutsMs = [name, ...members].flatMap(
      (each) => timeoutMsOf(fieldOf(each)) ?? defaultTimeoutMs ?? [],
    )
    if (timeoutsMs.length > 0) service.fencingTimeoutMs = Math.max(...timeoutsMs)
    if (policyOf(field) === 'keep')
      field.get('x-fencing').warnIfSet(`the service moves and stops together with ${cause}`)
    if (update?.startsFirst !== true) continue
    const order = field.get('deploy').get('update_config').get('order')
    order.error(`x-fencing of ${cause} does not let this service run twice. Use stop-first`)
  }
}
