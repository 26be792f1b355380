/**
 * `UpdateOrder=start-first`: the old container keeps running, and keeps its traffic, until the new one is
 * healthy and has run for `UpdateDelay=`. If that never happens, the old container never stops. Once another replica
 * has proved the version, a health check can replace the delay.
 */
import { exposedPortsMax } from '../../base/protocols/docker-api.ts'
import { isReady, isRunning, type OwnedContainer, type UnitView } from './history.ts'
import { isPastHooks, nameWithHash } from './labels.ts'
import type { ContainerAddress, UnitRules } from './types.ts'

const isServing = (container: OwnedContainer): boolean =>
  container.state === 'running' && isReady(container)

const hasHashInName = (container: OwnedContainer | undefined): boolean =>
  container?.name.includes(nameWithHash('', container.owner.hash)) === true

const keptContainers = ({ containers, history }: UnitView): readonly OwnedContainer[] =>
  containers.filter(
    (each) => isRunning(each) && history?.stoppedOnPurpose.includes(each.id) !== true,
  )

/**
 * The old container that serves traffic until the new one takes over: the oldest healthy one. Undefined if that
 * container already runs the desired unit file, as after a rollback.
 */
export function servingOldContainer(
  view: UnitView,
  rules: UnitRules | undefined,
): OwnedContainer | undefined {
  // A restarted agent might not have read the unit's file yet. A hash in the container's name then indicates
  // start-first.
  const startsFirst = rules === undefined ? hasHashInName(view.current) : rules.update?.startsFirst
  if (startsFirst !== true) return undefined
  // The engine can recreate a network with other settings only when no container uses it.
  const hasSameNetworks = ({ owner: { networks = new Map<string, string>() } }: OwnedContainer) =>
    networks
      .entries()
      .every(([name, settings]) => (rules?.networks?.get(name) ?? settings) === settings)
  const [oldest] = keptContainers(view)
    .filter((each) => isServing(each) && hasSameNetworks(each))
    .toSorted((a, b) => (a.startedAtMs ?? 0) - (b.startedAtMs ?? 0))
  return oldest?.owner.hash === view.desired?.hash ? undefined : oldest
}

/** The container of an earlier run that keeps running for now, in either order of updates. */
export function oldContainerOf(
  view: UnitView,
  rules: UnitRules | undefined,
): OwnedContainer | undefined {
  const serving = servingOldContainer(view, rules)
  if (serving !== undefined || view.current !== undefined) return serving
  return keptContainers(view).find(
    (each) => isPastHooks(each) && each.owner.hash !== view.desired?.hash,
  )
}

/** The overlay addresses of the unit's containers that run and are not about to stop. */
export function addressesOf(
  view: UnitView,
  rules: UnitRules | undefined,
): readonly ContainerAddress[] {
  const oldContainer = servingOldContainer(view, rules)
  return keptContainers(view).flatMap((container) => {
    const serves = oldContainer === undefined ? isServing(container) : container === oldContainer
    const address = container.owner.overlay?.address
    const ports = container.exposedPorts?.slice(0, exposedPortsMax)
    const containerId = container.id.slice(0, 12)
    return address === undefined
      ? []
      : { address, containerId, isReady: serves, ...(ports && { ports }) }
  })
}

/** When the new container replaces the old one. Infinity while it is not healthy, even if the unit has completed. */
export function takeOverTimeMs(
  { current, history }: UnitView,
  rules: UnitRules | undefined,
): number {
  if (current === undefined || !isReady(current)) return Infinity
  if (history?.running === undefined || rules?.update === undefined) return Infinity
  const skipsDelay =
    rules.skipsDelay === true && current.health?.status === 'healthy' && history.restarts === 0
  return history.running.sinceMs + (skipsDelay ? 0 : rules.update.delayMs)
}
