/** The reasons for which a machine is not switched off. Each text follows "MACHINE stays on: ". */
import { poolStateOf } from '../../base/machines/pool-state.ts'
import { isIn, parseIpv4, parseSubnet } from '../../base/network/ipv4.ts'
import { shellSafeMachineName } from '../../base/machines/argument.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { UpgradeRecord } from '../records/schemas/upgrade.ts'
import { bootAddressesOf } from './wake-senders.ts'

/** A machine with this label is never switched off for being idle, and never power-cycled. */
export const staysOnLabel = { name: 'power-off', value: 'never' } as const

export interface PowerFacts {
  readonly machine: MachineRecord
  /** The machine runs a Raft member: a voter, or a standby. */
  readonly isMember: boolean
  /** The name of a running job that needs this machine: without it, fewer than two machines could store results. */
  readonly job?: string | undefined
  /** `isUpgraded`: the machine has the binary of that upgrade. */
  readonly upgrades: readonly (Pick<UpgradeRecord, 'state' | 'absent'> & {
    readonly isUpgraded: boolean
  })[]
  /** After a boot, the machine would wait until an operator admits it. */
  readonly needsApproval: boolean
  /**
   * A unit that keeps the machine on:
   * - a placed unit, unless it is global or has ended
   * - a job instance whose result is not stored yet
   * - a leaving unit, whose container still exists
   */
  readonly unit: string | undefined
  /**
   * A volume on the machine, worded to follow "its volume" in a message: a name or `for UNIT`. Absent if the volumes
   * were not read.
   */
  readonly volume?: string | undefined
  /** A volume on the machine that a loaded or launched unit uses. Absent if the volumes were not read. */
  readonly usedVolume?: string | undefined
  /** A volume that is copied from or to the machine. Absent if the volumes were not read. */
  readonly copiedVolume?: string | undefined
}

/** A machine's report on whether it can be woken. */
export interface WakeReport {
  /** The subnets of all its links, such as `10.77.0.0/24`. */
  readonly subnets: readonly string[]
  /** Why its network card would not wake it; empty if Wake-on-LAN is enabled. */
  readonly problem: string
}

export interface Reason {
  readonly text: string
  /** The next step for an operator. */
  readonly hint: string
}

/** Why the cluster needs the machine. An operator cannot override these reasons. */
export function whyClusterNeedsMachine(facts: PowerFacts): Reason | undefined {
  const { machine, isMember, job, upgrades } = facts
  if (isMember) {
    const hint = `run "jangada cluster member demote ${shellSafeMachineName(machine)}" first`
    return { text: 'it runs a member of the Raft group', hint }
  }
  if (job !== undefined) {
    const hint = `switch another machine on, or wait until the job ends: jangada job wait ${job}`
    return { text: `the job ${job} needs it for the second copy of its results`, hint }
  }
  // A completed upgrade continues for the machines that were absent, as soon as they are back.
  const hasMissedUpgrade = upgrades.some(
    ({ state, absent, isUpgraded }) =>
      state === 'done' && absent.includes(machine.id) && !isUpgraded,
  )
  const isCatchingUp = machine.status === 'ready' && hasMissedUpgrade
  if (!isCatchingUp && upgrades.every(({ state }) => state !== 'running')) return undefined
  return {
    text: 'an upgrade is running',
    hint: 'wait until it ends: jangada cluster upgrade status',
  }
}

/** Why the machine would lose data, or would not come back by itself. This holds for a reboot too. */
export function whyShutdownIsUnsafe({
  machine,
  needsApproval,
  volume,
}: Pick<PowerFacts, 'machine' | 'needsApproval' | 'volume'>): string | undefined {
  if (poolStateOf(machine) === 'deleted')
    return 'the file of its pool was deleted, so all data in the pool would be lost'
  if (!machine.durable && volume !== undefined)
    return `it has no disk, so its volume ${volume} would be deleted`
  return needsApproval ? 'an operator must admit it after each boot' : undefined
}

/** Why the leader does not switch the machine off by itself, as far as the records show. */
export function whyStaysOn(facts: PowerFacts): string | undefined {
  const { machine, unit, usedVolume, copiedVolume } = facts
  const { name, value } = staysOnLabel
  if (unit !== undefined) return `${unit} is placed there`
  if (usedVolume !== undefined) return `a unit uses its volume ${usedVolume}`
  if (copiedVolume !== undefined) return `it has a copy of volume ${copiedVolume}`
  if (machine.metadata[name] === value) return `it has the label ${name}=${value}`
  // A drained machine stays on, because an operator is probably working on it.
  if (machine.drain !== undefined) return 'it is drained'
  // A machine with these conditions is empty only because it cannot get units. If it were switched off, the leader
  // would wake it for waiting units and switch it off again, in an endless loop.
  const problems = machine.conditions?.map(({ type }) => type) ?? []
  if (problems.includes('EngineReady')) return 'its container engine is down'
  if (problems.includes('ReadonlyFilesystem')) return 'its disk is read-only'
  return whyClusterNeedsMachine(facts)?.text ?? whyShutdownIsUnsafe(facts)
}

/**
 * Why this machine, or another one that is off, could not be woken and booted once this machine is off. A machine that
 * is being switched off does not count as a Wake-on-LAN sender or a boot node, so two machines never rely on each
 * other. The machines in `withBmc` need no Wake-on-LAN.
 */
export function whyNotWakeable(
  machine: MachineRecord,
  machines: readonly MachineRecord[],
  { subnets, problem }: WakeReport,
  withBmc: ReadonlySet<string> = new Set(),
): string | undefined {
  if (problem !== '' && !withBmc.has(machine.id)) return problem
  const others = machines.filter(({ id }) => id !== machine.id)
  const staying = others.filter(({ status, power }) => status === 'ready' && power === undefined)
  const off = [machine, ...others.filter(({ power }) => power !== undefined)]
  const toWake = off.filter(({ id }) => !withBmc.has(id))
  for (const subnet of subnets) {
    const needsSender = toWake.some(({ address }) => isAnyIn(subnet, [address]))
    const hasSender = staying.some((each) =>
      isAnyIn(subnet, [each.address, ...bootAddressesOf(each)]),
    )
    if (needsSender && !hasSender)
      return `no other machine on ${subnet} could send Wake-on-LAN packets`
    const hasBootNode = staying.some((each) => isAnyIn(subnet, bootAddressesOf(each)))
    if (isAnyIn(subnet, bootAddressesOf(machine)) && !hasBootNode)
      return `it is the last boot node on ${subnet}`
  }
  return bootsFromNetwork(machine) && !staying.some((each) => bootAddressesOf(each).length > 0)
    ? 'it boots over the network, and no other machine serves network boot'
    : undefined
}

export const bootsFromNetwork = ({ rootImage, hasBootSlot }: MachineRecord): boolean =>
  rootImage !== undefined && hasBootSlot !== true

function isAnyIn(subnetText: string, addresses: readonly string[]): boolean {
  const subnet = parseSubnet(subnetText)
  const parsed = addresses.flatMap((text) => parseIpv4(text) ?? [])
  return subnet !== undefined && parsed.some((address) => isIn(subnet, address))
}
