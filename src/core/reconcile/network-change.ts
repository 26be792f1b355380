/**
 * The engine can recreate a network with new settings only when no container uses it. A rolling update never leaves
 * the network empty. So when a network's settings change, its old containers stop together, without waiting for their
 * turns. They stop only if that frees the network: every container on it must be about to stop, and the images of the
 * replacements must already be pulled. The same conditions apply to any other network that the replacements recreate.
 */
import type { LocalUnits } from './dependencies.ts'
import { isRunning, type OwnedContainer, type UnitView } from './history.ts'
import { permitWaitReason } from './start-conditions.ts'

/** Whether an old container of the unit must stop now, so that one of its networks can be recreated. */
export const mustLeaveNetwork = (view: UnitView, localUnits: LocalUnits): boolean =>
  view.containers
    .filter((each) => isRunning(each) && each !== view.current)
    .flatMap(({ owner }) => [...(owner.networks ?? [])])
    .some(
      ([name, settings]) =>
        localUnits.views.some((each) => needsOtherSettings(each, name, settings, localUnits)) &&
        canReplaceContainersOn(name, localUnits),
    )

function canReplaceContainersOn(network: string, localUnits: LocalUnits): boolean {
  const { views, rules } = localUnits
  const running = views.flatMap(({ containers }) => containers.filter(isRunning))
  const existing = new Map(running.flatMap(({ owner }) => [...(owner.networks ?? [])]))
  const toRecreate = new Set([network])
  for (const name of toRecreate) {
    for (const view of views) {
      if (!view.containers.some((each) => isAttached(each, name))) continue
      if (!isReadyToLeave(view, name, existing.get(name), localUnits)) return false
      for (const [other, settings] of rules.get(view.name)?.networks ?? [])
        if ((existing.get(other) ?? settings) !== settings) toRecreate.add(other)
    }
  }
  return true
}

const isAttached = (container: OwnedContainer, network: string): boolean =>
  isRunning(container) && container.owner.networks?.has(network) === true

/**
 * Whether the unit needs the network with different settings. False while the unit waits for the leader's permit:
 * otherwise all machines would stop their instances at once.
 */
function needsOtherSettings(
  view: UnitView,
  network: string,
  settings: string,
  localUnits: LocalUnits,
): boolean {
  const { networks, orderScope } = localUnits.rules.get(view.name) ?? {}
  if ((networks?.get(network) ?? settings) === settings) return false
  if (view.current !== undefined || view.desired?.ended !== undefined) return false
  return orderScope !== 'cluster' || permitWaitReason(view) === undefined
}

/** Call only for a unit that has a container on the network. */
function isReadyToLeave(
  { name, desired, current, history }: UnitView,
  network: string,
  settings: string | undefined,
  { rules }: LocalUnits,
): boolean {
  if (desired?.desiredState !== 'launched') return true
  if (current !== undefined) return !isAttached(current, network)
  return history?.newImagePull === 'done' && rules.get(name)?.networks?.get(network) !== settings
}
