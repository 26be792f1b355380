/**
 * The capacity of a machine: the memory and processors that units may reserve there. By default this is the machine's
 * total. The labels `capacity.memory` and `capacity.cpus` override it, with an amount (`48g`, `12.5`) or a share of
 * what the machine has (`150%`). A lower value keeps capacity for other work. A higher value overcommits the machine.
 * Without such a label, a machine is never overcommitted.
 */
import type { Capacity } from '../../base/units/resources.ts'
import { parseBytes, parseNanoCpus } from './docker-values.ts'

export const memoryLabel = 'capacity.memory'
export const cpusLabel = 'capacity.cpus'

const nanosPerCpu = 1e9
/** The largest share that a label may specify, in percent of the machine's total. */
const percentMax = 10_000

export interface MachineSize {
  readonly cpus: number
  readonly memoryBytes: number
  readonly metadata: Readonly<Record<string, string>>
}

/** Ignores a label that cannot be parsed. */
export function capacityOf({ cpus, memoryBytes, metadata }: MachineSize): Capacity {
  const nanoCpus = cpus * nanosPerCpu
  return {
    memoryBytes: amountOf(metadata[memoryLabel], memoryBytes, parseBytes) ?? memoryBytes,
    nanoCpus: amountOf(metadata[cpusLabel], nanoCpus, parseNanoCpus) ?? nanoCpus,
  }
}

/** The reason why a capacity label is invalid. Undefined for a valid one, and for any other label. */
export function findCapacityLabelProblem(label: string, value: string): string | undefined {
  if (label === memoryLabel && amountOf(value, 1, parseBytes) === undefined) {
    return `${label}=${value}: expected a size, such as 48g, or a share, such as 150%`
  }
  if (label === cpusLabel && amountOf(value, 1, parseNanoCpus) === undefined) {
    return `${label}=${value}: expected a number of processors, such as 12.5, or a share, such as 150%`
  }
  return undefined
}

function amountOf(
  text: string | undefined,
  whole: number,
  parse: (text: string) => number | undefined,
): number | undefined {
  if (text === undefined) return undefined
  if (!text.endsWith('%')) return parse(text)
  const percent = /^\d{1,5}%$/.test(text) ? Number(text.slice(0, -1)) : Infinity
  return percent <= percentMax ? Math.floor((whole * percent) / 100) : undefined
}
