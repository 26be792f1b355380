/**
 * The engine can recreate a network with new settings only when no container uses it. A rolling update would never get
 * that far, so the old containers on such a network stop together, out of turn. They do so only if that frees the
 * network: every container on it is about to stop, and has the image of its replacement.
 */
import type { LocalUnits } from './dependencies.ts'
import { isRunning, type OwnedContainer, type UnitView } from './history.ts'
import { missingPermit } from './start-conditions.ts'

/** Whether an old container of the unit must stop now, so that one of its networks can be recreated. */
export const mustLeaveNetwork = (view: UnitView, localUnits: LocalUnits): boolean =>
  view.containers
    .filter((each) => isRunning(each) && each !== view.current)
    .flatMap(({ owner }) => [...(owner.networks ?? [])])
    .some(
      ([name, settings]) =>
        localUnits.views.some((each) => needsOtherSettings(each, name, settings, localUnits)) &&
        localUnits.views.every((each) => isReadyToLeave(each, name, settings, localUnits)),
    )

/** A unit that waits for the leader's permit does not count. Otherwise all machines would stop their instances at once. */
function needsOtherSettings(
  view: UnitView,
  network: string,
  settings: string,
  localUnits: LocalUnits,
): boolean {
  const { networks, orderScope } = localUnits.rules.get(view.name) ?? {}
  if ((networks?.get(network) ?? settings) === settings) return false
  if (view.current !== undefined || view.desired?.ended !== undefined) return false
  return orderScope !== 'cluster' || missingPermit(view) === undefined
}

/** Also true if the unit has no container on the network. */
function isReadyToLeave(
  { name, desired, containers, current, history }: UnitView,
  network: string,
  settings: string,
  { rules }: LocalUnits,
): boolean {
  const isAttached = (each: OwnedContainer): boolean =>
    isRunning(each) && each.owner.networks?.has(network) === true
  if (desired?.desiredState !== 'launched' || !containers.some(isAttached)) return true
  if (current !== undefined) return !isAttached(current)
  return history?.newImagePull === 'done' && rules.get(name)?.networks?.get(network) !== settings
}
