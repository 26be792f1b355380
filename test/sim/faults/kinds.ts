/** All kinds of faults. Each fault is counted when it happens, and a long run must include every kind. */
import type { SimulatedMachine } from '../machine.ts'
import type { FaultTools } from './tools.ts'
import { clusterFaults } from './cluster-faults.ts'
import { diskFaults } from './disk-faults.ts'
import { machineFaults } from './machine-faults.ts'
import { networkFaults } from './network-faults.ts'

/** Injects a fault. A single-machine fault affects `machine`. Returns false if the fault cannot be injected now. */
export type MakeFault = (tools: FaultTools, machine: SimulatedMachine) => boolean

export const faults = {
  ...machineFaults,
  ...diskFaults,
  ...networkFaults,
  ...clusterFaults,
} as const satisfies Record<string, MakeFault>

export type FaultKind = keyof typeof faults
export const faultKinds = Object.keys(faults) as readonly FaultKind[]
