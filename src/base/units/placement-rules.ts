/**
 * The placement rules of a unit file (`[X-Fleet]`). `core/units` reads these rules,
 * and `core/placement` applies them.
 */
import type { Architecture } from '../machines/architecture.ts'
import { defaultFencingTimeoutMs, type FencingTimes } from './fencing-times.ts'

/** `Spread=@machine` spreads over machines instead of the values of a label. No label's name begins with `@`. */
export const eachMachine = '@machine'

/** The value by which `Spread=LABEL` groups the machine. Undefined if the machine does not have the label. */
export const spreadValueOf = (
  machine: { readonly id: string; readonly metadata: Readonly<Record<string, string>> },
  label: string,
): string | undefined => (label === eachMachine ? machine.id : machine.metadata[label])

/** In a template, the strings may contain `%n`, `%N` and `%i`. */
export interface PlacementRules {
  /** Pins the unit to the machine with this id: 32 lower-case hex digits, or the first 8 of them. */
  readonly machineId: string | undefined
  /** If true, the unit runs on every machine that its other rules allow. */
  readonly global: boolean
  /** Exact unit names. The unit runs only on a machine where all of them are placed. */
  readonly machineOf: readonly string[]
  /**
   * Patterns for `base/text/glob`. The unit never shares a machine with a matching unit, whichever of the two declares
   * the conflict.
   */
  readonly conflicts: readonly string[]
  /** Patterns for `base/text/glob`. Matching units leave the machine on which this unit is placed. */
  readonly replaces: readonly string[]
  /** For every key, the machine's label must have one of the values. */
  readonly metadata: Readonly<Record<string, readonly string[]>>
  /** The unit never runs on these machines. The ids are full or short, as in `machineId`. */
  readonly excludedMachineIds: readonly string[]
  /** The unit never runs on a machine that has one of these labels. */
  readonly excludedMetadata: readonly { readonly key: string; readonly value: string }[]
  /**
   * The instances of one template are spread over the values of these labels. Earlier labels take precedence.
   */
  readonly spread: readonly string[]
  /** Labels that the unit prefers on its machine. With a weight below 0, the unit avoids them. */
  readonly prefer: readonly {
    readonly key: string
    readonly value: string
    /** From -100 to 100. */
    readonly weight: number
  }[]
  /** Breaks ties between machines: `spread` picks the emptiest and `pack` the fullest. */
  readonly strategy: 'spread' | 'pack'
  /** 0 to 100. Units of higher priority are placed first, and may preempt units of lower priority. */
  readonly priority: number
  /** `stop`: the unit is stopped when its machine is cut off, so that it never runs twice. */
  readonly fencing: 'keep' | 'stop'
  /** How long a machine may be cut off before such a unit gets its stop signal. */
  readonly fencingTimeoutMs: number
  /** The time between the stop signal and SIGKILL when a unit is stopped because its machine is cut off. */
  readonly fencingGraceMs: number
  /**
   * While fewer than this many other instances of the template are available, this instance is not preempted.
   * If it moves meanwhile, it is stopped only after its replacement has started.
   */
  readonly minAvailable: number
  /** The maximum number of the template's instances on one machine. Undefined means no limit. */
  readonly maxPerMachine: number | undefined
  /** The units of one group are placed on one machine, and move together. */
  readonly group: string | undefined
  /** Set for a host unit, which runs under the machine's systemd and not in a container. */
  readonly needsSystemd?: true
  /** The unit runs only on machines of these architectures. Absent means any. */
  readonly architectures?: readonly Architecture[]
  /** The leader is still asking the registry for the `architectures` of the unit's images. No file sets this. */
  readonly awaitsImageCheck?: true
}

export const startConditionKinds = ['started', 'healthy', 'completed'] as const

/** How the changed instances of a template are replaced. */
export interface UpdateRule {
  /** The maximum number of instances that are updated at a time. At least 1. */
  readonly parallelism: number
  /** A new container counts as available when it has run for this long, and is healthy. */
  readonly delayMs: number
  /** The update of an instance has succeeded when its new container has been ready for this long. At most `delayMs`. */
  readonly monitorMs: number
  /** The file sets neither time, so a health check can replace the delay after the first turns. */
  readonly hasDefaultTimes?: true
  /** The old container stops only when the new one is available. */
  readonly startsFirst: boolean
  /** The leader restores the earlier file if a new container fails in its turn. */
  readonly rollsBack?: true
  /** A higher share of 5xx than the old revision's is no failure. */
  readonly ignoresErrorRate?: true
}

/** The defaults of `UpdateParallelism=`, `UpdateDelay=` and `UpdateOrder=`, if a file has one of these keys. */
export const defaultUpdateRule: UpdateRule = {
  parallelism: 1,
  delayMs: 5000,
  monitorMs: 5000,
  startsFirst: false,
}

/** `OrderScope=`: whether `DependsOn=` applies per machine or across the cluster. */
export type OrderScope = 'machine' | 'cluster'

/** `DependsOn=`: the state that a dependency must reach before a unit starts for the first time. */
export interface StartCondition {
  /** A unit, or a template, which stands for all its instances on the machine. */
  readonly unit: string
  readonly kind: (typeof startConditionKinds)[number]
}

/** The rules of a unit whose file sets none. */
export const defaultPlacementRules: PlacementRules = {
  machineId: undefined,
  global: false,
  machineOf: [],
  conflicts: [],
  replaces: [],
  metadata: {},
  excludedMachineIds: [],
  excludedMetadata: [],
  spread: [],
  prefer: [],
  strategy: 'spread',
  priority: 50,
  fencing: 'keep',
  fencingTimeoutMs: defaultFencingTimeoutMs,
  fencingGraceMs: 0,
  minAvailable: 0,
  maxPerMachine: undefined,
  group: undefined,
}

/** Undefined for a unit that keeps running when its machine is cut off. */
export const fencingTimesOf = (rules: PlacementRules): FencingTimes | undefined =>
  rules.fencing === 'stop'
    ? { timeoutMs: rules.fencingTimeoutMs, graceMs: rules.fencingGraceMs }
    : undefined
