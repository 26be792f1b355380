/**
 * Checks placement rules from outside, by comparing the unit files with what the engines run. This module shares no
 * code with the scheduler or the scheduler's verifier, so that it can find bugs in them.
 */
import { matchesGlob } from 'node:path'

/** The rules in the `[X-Fleet]` section of a file. */
export interface FileRules {
  readonly machineId: string | undefined
  readonly machineOf: readonly string[]
  readonly conflicts: readonly string[]
  readonly global: boolean
  /** Entries of the form `key=value`. For each key, the machine's label must match one of the listed values. */
  readonly metadata: readonly string[]
  /** The unit has a named volume, which is on one machine. If that machine is lost, the unit waits for it. */
  readonly hasVolume: boolean
}

export interface ObservedMachine {
  /** The name by which `ObservedUnit` refers to this machine. */
  readonly name: string
  readonly id: string
  readonly metadata: Readonly<Record<string, string>>
}

/** One running container. */
export interface ObservedUnit {
  readonly unit: string
  /** The machine's name. */
  readonly machine: string
}

export interface RuleFindings {
  /** Violations, which must not occur at any time. */
  readonly broken: readonly string[]
  /** Required units that do not run yet. */
  readonly missing: readonly string[]
}

export function rulesOf(file: string): FileRules {
  const section = /^\[X-Fleet\]$([^[]*)/m.exec(file)?.[1] ?? ''
  const values = (key: string): string[] =>
    [...section.matchAll(new RegExp(`^${key}=(.*)$`, 'gm'))].flatMap(([, value = '']) =>
      value.split(/\s+/).map((word) => word.replaceAll('"', '')),
    )
  return {
    machineId: values('MachineID')[0],
    machineOf: values('MachineOf'),
    conflicts: values('Conflicts'),
    global: values('Global')[0] === 'true',
    metadata: values('MachineMetadata'),
    hasVolume: /\s(-v|--volume)[ =][^/\s]/.test(file),
  }
}

/**
 * Compares the `running` containers with the rules of `units`. `machines` are all machines that can be observed. A unit
 * that fits none of them is not reported as missing. With `isHostOff`, a unit with a volume is not reported as missing
 * either, because the volume may be on the host that is off.
 */
export function checkRules(
  units: ReadonlyMap<string, FileRules>,
  machines: readonly ObservedMachine[],
  running: readonly ObservedUnit[],
  { isHostOff = false } = {},
): RuleFindings {
  const broken: string[] = []
  const missing: string[] = []
  for (const { unit, machine } of running) {
    if (!units.has(unit)) broken.push(`${unit} runs on ${machine} and should run nowhere`)
  }
  for (const [unit, rules] of units) {
    const machinesOfUnit = running
      .filter((container) => container.unit === unit)
      .map(({ machine }) => machine)
    const fitting = machines.filter((machine) => mayRunOn(rules, machine)).map(({ name }) => name)
    broken.push(...findDuplicates(unit, rules, machinesOfUnit))
    for (const name of new Set(machinesOfUnit)) {
      if (!fitting.includes(name)) broken.push(`${unit} runs on ${name}, which it may not`)
      broken.push(...conflicts(unit, rules, name, running))
      for (const peer of rules.machineOf) {
        const peerMachines = running
          .filter((container) => container.unit === peer)
          .map(({ machine }) => machine)
        const text = `${unit} runs on ${name} without ${peer}`
        if (peerMachines.length === 0) missing.push(text)
        else if (!peerMachines.includes(name)) broken.push(text)
      }
    }
    const mayWait = isHostOff && rules.hasVolume
    const mustRunSomewhere = machinesOfUnit.length === 0 && fitting.length > 0 && !mayWait
    if (rules.global) {
      const remaining = fitting.filter((name) => !machinesOfUnit.includes(name))
      missing.push(...remaining.map((name) => `${unit} on ${name}`))
    } else if (mustRunSomewhere) missing.push(`${unit} on ${fitting.join(' or ')}`)
  }
  return { broken, missing }
}

function findDuplicates(unit: string, rules: FileRules, machines: readonly string[]): string[] {
  const repeated = machines.find((name, position) => machines.indexOf(name) !== position)
  if (repeated !== undefined) return [`${unit} runs twice on ${repeated}`]
  if (rules.global || machines.length < 2) return []
  return [`${unit} runs on ${machines.join(' and ')}, and there may be only one`]
}

function mayRunOn(rules: FileRules, machine: ObservedMachine): boolean {
  if (rules.machineId !== undefined && rules.machineId !== machine.id) return false
  const keys = new Set(rules.metadata.map((pair) => pair.slice(0, pair.indexOf('='))))
  return [...keys].every((key) => rules.metadata.includes(`${key}=${machine.metadata[key] ?? ''}`))
}

const conflicts = (
  unit: string,
  rules: FileRules,
  name: string,
  running: readonly ObservedUnit[],
): string[] =>
  running
    .filter(({ unit: other, machine }) => machine === name && other !== unit)
    .filter(({ unit: other }) => rules.conflicts.some((pattern) => matchesGlob(other, pattern)))
    .map(({ unit: other }) => `${unit} runs beside ${other} on ${name}`)
