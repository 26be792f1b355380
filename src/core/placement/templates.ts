/** Counts the instances of each template by the labels of their machines. */
import { spreadValueOf } from '../../base/units/placement-rules.ts'
import type { UnitName } from '../../base/ids.ts'
import type { SchedulerMachine } from './types.ts'

/** `web@` for `web@3.service`, and `web@.timer` for `web@3.timer`; undefined for a unit that is not an instance. */
export const templateOf = (unit: UnitName): string | undefined => {
  const at = unit.indexOf('@')
  if (at < 0) return undefined
  const prefix = unit.slice(0, at + 1)
  return unit.endsWith('.service') ? prefix : prefix + unit.slice(unit.lastIndexOf('.'))
}

/** Whether both units are instances of one template, or the same unit. */
export const isSameTemplate = (a: UnitName, b: UnitName): boolean =>
  a === b || (templateOf(a) !== undefined && templateOf(a) === templateOf(b))

/** The instances of each template. */
export class TemplateInstances {
  readonly #names = new Map<string, Set<UnitName>>()

  /** The unit itself and, if it is an instance, all instances of its template. */
  instancesOf(name: UnitName): Iterable<UnitName> {
    return this.#names.get(templateOf(name) ?? '') ?? [name]
  }

  /** `template`: the result of `templateOf(name)`. */
  add(name: UnitName, template: string | undefined): void {
    if (template === undefined) return
    const names = this.#names.get(template)
    if (names === undefined) this.#names.set(template, new Set([name]))
    else names.add(name)
  }

  delete(name: UnitName, template: string | undefined): void {
    if (template === undefined) return
    const names = this.#names.get(template)
    names?.delete(name)
    if (names?.size === 0) this.#names.delete(template)
  }
}

/**
 * Instance counts by template and label. Counting for a label starts when it is first requested.
 *
 * Invariants: only ready machines are counted; a count is never zero.
 */
export class TemplateCounts {
  /** Keyed by template, then label, then value. */
  readonly #counts = new Map<string, Map<string, Map<string | undefined, number>>>()

  put(template: string, machine: SchedulerMachine): void {
    for (const [label, counts] of this.#counts.get(template) ?? nothing) {
      addToCount(counts, spreadValueOf(machine, label), 1)
    }
  }

  remove(template: string, machine: SchedulerMachine): void {
    const labels = this.#counts.get(template)
    for (const [label, counts] of labels ?? nothing) {
      addToCount(counts, spreadValueOf(machine, label), -1)
      // Nothing is kept for a template without placed instances. Once an instance is placed again, the
      // instances are recounted.
      if (counts.size === 0) labels?.delete(label)
    }
    if (labels?.size === 0) this.#counts.delete(template)
  }

  /**
   * The number of units on machines with each value of `label`; values without units are left out.
   * `machines`: the machines of the template's instances, one for each placement.
   */
  byValue(
    template: string,
    label: string,
    machines: Iterable<SchedulerMachine>,
  ): ReadonlyMap<string | undefined, number> {
    const labels = this.#counts.get(template) ?? new Map<string, Map<string | undefined, number>>()
    const cached = labels.get(label)
    if (cached !== undefined) return cached
    const counts = countByLabel(machines, label)
    if (counts.size === 0) return counts
    labels.set(label, counts)
    this.#counts.set(template, labels)
    return counts
  }
}

const nothing: ReadonlyMap<string, Map<string | undefined, number>> = new Map()

/** How many of `machines` have each value of `label`. */
export function countByLabel(
  machines: Iterable<SchedulerMachine>,
  label: string,
): Map<string | undefined, number> {
  const counts = new Map<string | undefined, number>()
  for (const machine of machines) addToCount(counts, spreadValueOf(machine, label), 1)
  return counts
}

/** `counts` minus `others`, which are included in `counts`. */
export function subtract<K>(
  counts: ReadonlyMap<K, number>,
  others: ReadonlyMap<K, number>,
): Map<K, number> {
  const difference = new Map(counts)
  for (const [key, count] of others) addToCount(difference, key, -count)
  return difference
}

function addToCount<K>(counts: Map<K, number>, key: K, by: number): void {
  const count = (counts.get(key) ?? 0) + by
  if (count === 0) counts.delete(key)
  else counts.set(key, count)
}
