/**
 * Before a machine reboots or powers off, its units stop in the reverse order of their start. Units that depend on each
 * other stop together. Source: `After=` in systemd.unit(5).
 */
import { dependenciesOf, withBefore, withLinks } from './dependencies.ts'
import type { DesiredUnit } from './types.ts'

/**
 * Returns `placed` with the desired state `loaded` for each unit that may stop now. `busy`: the units that are running,
 * starting or stopping. A unit that has ended permanently is left as it is, so that it keeps its container and state.
 */
export function stopInOrder(
  placed: readonly DesiredUnit[],
  busy: ReadonlySet<string>,
): readonly DesiredUnit[] {
  const rules = placed.flatMap(({ name, fileState }) =>
    fileState.kind === 'ready' ? [[name, fileState.rules] as const] : [],
  )
  const graph = {
    rules: withLinks(withBefore(new Map(rules)), new Set()),
    views: placed.map((desired) => ({ name: desired.name, desired })),
  }
  const dependencies = new Map([...busy].map((name) => [name, dependenciesOf(name, graph)]))
  // A unit that is not busy has no entry, and is never needed: it must not start again.
  const needed = new Set(
    [...dependencies].flatMap(([name, others]) =>
      [...others].filter((other) => dependencies.get(other)?.has(name) === false),
    ),
  )
  return placed.map((unit) =>
    unit.ended !== undefined || needed.has(unit.name) ? unit : { ...unit, desiredState: 'loaded' },
  )
}
