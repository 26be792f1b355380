/**
 * Faults of disks. Losing or corrupting durable data can cost a machine its Raft membership, so these faults
 * affect only as many members as the quorum tolerates (`MemberRiskLimit`). The `power loss` fault, which also
 * loses or tears unsynced writes, is in `machine-faults.ts`.
 */
import { chooseDamage, type Damage } from '../ports/disk/disk-damage.ts'
import type { SimulatedMachine } from '../machine.ts'
import { restorePowerLater } from './machine-faults.ts'
import { type FaultTools, secondMs } from './tools.ts'

/** The `full disk` fault leaves at most this many bytes free. */
const freeBytesMax = 32 * 1024
/** The `no inodes` fault leaves at most this many inodes free. */
const freeInodesMax = 2

export const diskFaults = {
  'lost disk': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (!machine.hasPower || !tools.memberRiskLimit.canLose(machine)) return false
    tools.log(machine, 'loses power, and its disk')
    tools.memberRiskLimit.markAtRisk(machine)
    machine.losePower()
    machine.replaceDisk()
    restorePowerLater(tools, machine)
    return true
  },
  /**
   * An operator installs a copy of another machine's disk. The node refuses to start with the copy, so the
   * operator later removes the copied state.
   */
  'copied disk': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    const others = tools.cluster.machines.filter((each) => each !== machine && !each.isCopy)
    const original = tools.random.pick(others)
    if (original === undefined || !machine.hasPower || !tools.memberRiskLimit.canLose(machine))
      return false
    tools.log(machine, `loses power, and gets a copy of the disk of ${original.name}`)
    tools.memberRiskLimit.markAtRisk(machine)
    machine.losePower()
    machine.cloneDisk(original, { copyUuid: false })
    restorePowerLater(tools, machine)
    tools.healWithin(20 * secondMs, () => rejoinAsNewMachine(tools, machine))
    return true
  },
  /** The next sync of any file fails. If the file belongs to the log, the machine loses its Raft membership. */
  'failed sync': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (machine.process === undefined || !tools.memberRiskLimit.canLose(machine)) return false
    tools.log(machine, 'a sync of its disk will fail')
    tools.memberRiskLimit.markAtRisk(machine)
    const { disk } = machine
    disk.faultProbabilities.failedSync = 1
    const { failedSyncs } = disk.counts
    const check = (): void => {
      if (disk.counts.failedSyncs > failedSyncs) disk.faultProbabilities.failedSync = 0
      else if (disk.faultProbabilities.failedSync > 0) tools.cluster.time.after(2, check)
    }
    check()
    return true
  },
  'slow disk': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    tools.log(machine, 'its disk is slow')
    machine.disk.faultProbabilities.stalledSync = 0.1 + 0.5 * tools.random.fraction()
    tools.healWithin(4 * secondMs, () => {
      machine.disk.faultProbabilities.stalledSync = 0
    })
    return true
  },
  'full disk': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (!machine.hasPower || !tools.memberRiskLimit.canLose(machine)) return false
    tools.memberRiskLimit.markAtRisk(machine)
    const { disk } = machine
    const free = tools.random.integer(0, freeBytesMax)
    tools.log(machine, `its disk has ${free} free bytes`)
    disk.capacityBytes = disk.usedBytes + free
    tools.healWithin(6 * secondMs, () => {
      tools.log(machine, 'its disk has free space again')
      disk.capacityBytes = Infinity
    })
    return true
  },
  /** Existing files can still grow, but new files cannot be created. */
  'no inodes': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (!machine.hasPower || !tools.memberRiskLimit.canLose(machine)) return false
    tools.memberRiskLimit.markAtRisk(machine)
    const { disk } = machine
    const free = tools.random.integer(0, freeInodesMax)
    tools.log(machine, `its disk has ${free} inodes left`)
    disk.capacityInodes = disk.usedInodes + free
    tools.healWithin(6 * secondMs, () => {
      tools.log(machine, 'its disk has inodes again')
      disk.capacityInodes = Infinity
    })
    return true
  },
  'corrupted sector': (tools: FaultTools, machine: SimulatedMachine): boolean =>
    damageDisk(tools, machine, 'corrupted'),
  'misdirected write': (tools: FaultTools, machine: SimulatedMachine): boolean =>
    damageDisk(tools, machine, 'misdirected'),
} as const

/** Removes the state of a copied machine, so that it joins as a new machine. */
export function rejoinAsNewMachine(tools: FaultTools, machine: SimulatedMachine): void {
  if (!machine.isCopy) return
  tools.log(machine, 'its state is removed, and it joins as a new machine')
  if (machine.hasPower) machine.losePower()
  machine.replaceDisk()
  machine.restorePower()
}

/**
 * Damages a sector of a machine's log or snapshots. The machine also loses power, because the damage has no
 * effect while the kernel has the pages in memory.
 */
function damageDisk(tools: FaultTools, machine: SimulatedMachine, kind: Damage['kind']): boolean {
  if (!machine.hasPower || !tools.memberRiskLimit.canLose(machine)) return false
  tools.memberRiskLimit.markAtRisk(machine)
  machine.losePower()
  restorePowerLater(tools, machine)
  const damage = chooseDamage(machine.disk, tools.random, kind)
  const what = damage === undefined ? '' : `; a sector is ${kind}: ${damage.path} ${damage.offset}`
  tools.log(machine, `loses power${what}`)
  damage?.apply()
  return damage !== undefined
}
