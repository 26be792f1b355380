/** Counts the instances of each template unit (`web@.service`) by the label values of their machines, for `Spread=`. */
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

/** A unit as `Templates` lists it. */
export interface Instance {
  readonly unit: { readonly name: UnitName }
  /** The index in `Template.instances`, so that the instance can be deleted without a search. */
  indexInTemplate: number
}

/**
 * The instances of one template, and their counts by label. The counts for a label are computed on first use.
 *
 * Invariants: only ready machines are counted; a count is never zero.
 */
export class Template {
  /** The template name that all instances share (see `templateOf`). */
  readonly name: string
  /** In no particular order. */
  readonly instances: Instance[] = []
  /** Keyed by label, then by value. Undefined until a label is requested. */
  #counts: Map<string, Map<string | undefined, number>> | undefined

  constructor(name: string) {
    this.name = name
  }

  *instanceNames(): Generator<UnitName> {
    for (const { unit } of this.instances) yield unit.name
  }

  /** Call this when an instance is placed on the machine (1), or is taken off it (-1). */
  adjustCounts(machine: SchedulerMachine, by: 1 | -1): void {
    if (this.#counts === undefined) return
    for (const [label, counts] of this.#counts) {
      addToCount(counts, spreadValueOf(machine, label), by)
      // Nothing is kept for a template without placed instances. Once an instance is placed again, the
      // instances are recounted.
      if (counts.size === 0) this.#counts.delete(label)
    }
  }

  /**
   * The number of instances on machines with each value of `label`; values without instances are left out.
   * `machines`: the machines of the instances, one for each placement.
   */
  countsByValue(
    label: string,
    machines: Iterable<SchedulerMachine>,
  ): ReadonlyMap<string | undefined, number> {
    const cached = this.#counts?.get(label)
    if (cached !== undefined) return cached
    const counts = countByLabel(machines, label)
    if (counts.size === 0) return counts
    this.#counts ??= new Map()
    this.#counts.set(label, counts)
    return counts
  }
}

/** The templates that have instances. */
export class Templates {
  readonly #byName = new Map<string, Template>()

  /** Undefined if the unit is not an instance, or if no instance of its template was added. */
  of(unit: UnitName): Template | undefined {
    return this.#byName.get(templateOf(unit) ?? '')
  }

  /** Returns the unit's template, or undefined if the unit is not an instance. */
  add(instance: Instance): Template | undefined {
    const name = templateOf(instance.unit.name)
    if (name === undefined) return undefined
    let template = this.#byName.get(name)
    if (template === undefined) {
      template = new Template(name)
      this.#byName.set(name, template)
    }
    instance.indexInTemplate = template.instances.length
    template.instances.push(instance)
    return template
  }

  delete(instance: Instance): void {
    const template = this.of(instance.unit.name)
    const last = template?.instances.pop()
    if (template === undefined || last === undefined) return
    if (last !== instance) {
      last.indexInTemplate = instance.indexInTemplate
      template.instances[last.indexInTemplate] = last
    }
    if (template.instances.length === 0) this.#byName.delete(template.name)
  }
}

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
