/** The alert rules about machines. */
import { shellSafeMachineName } from '../../base/machines/argument.ts'
import { imageAgeDays, runningImages } from '../../base/machines/image-manifest.ts'
import { isFlapping, steadyAfterMs } from '../../base/machines/losses.ts'
import { statusOf } from '../../base/machines/status.ts'
import { formatSubnet, overlap, parseSubnet, type Subnet } from '../../base/network/ipv4.ts'
import type { ConditionType, MachineRecord } from '../records/schemas/machine.ts'
import type { ClusterFacts, Problem, AlertRule } from './rule.ts'
import { withRemedy } from '../../base/text/reasons.ts'

export const machineLost: AlertRule = {
  name: 'JangadaMachineLost',
  severity: 'critical',
  forMs: 30_000,
  plural: 'machines are lost',
  command: 'jangada machines',
  problems: ({ machines, wallMs }) =>
    machines.values().map((machine) => {
      const status = statusOf(machine)
      if (status === 'left' || status === 'off') return undefined
      if (isFlapping(machine, wallMs)) return flappingOf(machine)
      if (status !== 'lost') return undefined
      return machine.hasShutDown ? shutdownOf(machine) : lossOf(machine)
    }),
}

const flappingOf = (machine: MachineRecord): Problem => ({
  subject: machine.id,
  machine,
  summary: `${machine.name} is lost again and again`,
  description:
    `${machine.name} (${machine.address}) counts as steady after ${steadyAfterMs / 60_000} minutes without a loss. ` +
    'Next: check its cable, its switch port, its power and its load',
})

const shutdownOf = (machine: MachineRecord): Problem => ({
  subject: machine.id,
  machine,
  summary: `${machine.name} has shut down, and is not back`,
  description:
    `${machine.name} (${machine.address}) was shut down or rebooted in order. Next: switch it on. ` +
    `Before planned work, run: jangada machine drain ${shellSafeMachineName(machine)}`,
})

const lossOf = (machine: MachineRecord): Problem => ({
  subject: machine.id,
  machine,
  summary: `${machine.name} is lost`,
  description:
    `${machine.name} (${machine.address}) sends no heartbeats. Its units start on other machines, where their rules ` +
    'allow it. Next: check its power and its network, and run "journalctl -u jangada" there. If it does not come ' +
    `back, make sure that it is off, then: jangada machine rm ${shellSafeMachineName(machine)} --force`,
})

/** Yields a problem for each machine with one of these conditions. */
function* conditionProblems(
  { machines }: ClusterFacts,
  types: readonly ConditionType[],
  summaryOf: (name: string) => string,
): Generator<Problem | undefined> {
  for (const machine of machines) {
    const { id, name, conditions = [] } = machine
    const status = statusOf(machine)
    const found = conditions.filter(({ type }) => types.some((each) => each === type))
    const description = found.map(withRemedy).join('. ')
    yield status !== 'left' && status !== 'off' && found.length > 0
      ? {
          subject: id,
          machine,
          summary: summaryOf(name),
          description,
          isOutdated: status === 'lost',
        }
      : undefined
  }
}

export const engineFailing: AlertRule = {
  name: 'JangadaEngineFailing',
  severity: 'warning',
  forMs: 120_000,
  plural: 'machines cannot start containers',
  command: 'jangada machines',
  problems: (facts) =>
    conditionProblems(
      facts,
      ['EngineReady', 'ReadonlyFilesystem'],
      (name) => `${name} cannot start containers`,
    ),
}

export const diskFillingUp: AlertRule = {
  name: 'JangadaDiskFillingUp',
  severity: 'warning',
  forMs: 60_000,
  plural: 'disks are filling up',
  command: 'jangada machines',
  *problems(facts) {
    if (facts.isStoreFull) {
      yield {
        subject: 'store',
        summary: 'the store is full',
        description:
          'The store has reached its quota, and refuses writes that need more space. Next: delete keys, or raise the ' +
          'quota with "jangada kv quota"',
      }
    }
    const types = ['DiskFillingUp', 'DiskPressure', 'InodePressure'] as const
    yield* conditionProblems(facts, types, (name) => `a disk of ${name} is filling up`)
  },
}

export const clockSkew: AlertRule = {
  name: 'JangadaClockSkew',
  severity: 'warning',
  forMs: 60_000,
  plural: 'machines have wrong clocks',
  command: 'jangada machines',
  problems: (facts) =>
    conditionProblems(facts, ['ClockInSync'], (name) => `the clock of ${name} is wrong`),
}

export const foreignDhcpServer: AlertRule = {
  name: 'JangadaForeignDhcpServer',
  severity: 'warning',
  forMs: 30_000,
  plural: 'boot nodes see a foreign DHCP server',
  command: 'jangada machines',
  problems: (facts) =>
    conditionProblems(facts, ['ForeignDhcpServer'], (name) => `${name} sees a foreign DHCP server`),
}

export const overlayFailing: AlertRule = {
  name: 'JangadaOverlayFailing',
  severity: 'warning',
  forMs: 30_000,
  plural: 'machines have problems with the overlay network',
  command: 'jangada machines',
  problems: (facts) =>
    conditionProblems(
      facts,
      ['OverlayUnreachable', 'OverlayOverlap'],
      (name) => `${name} has a problem with the overlay network`,
    ),
}

/** A boot node applies a subnet's settings only if the subnet and the node's link have the same prefix length. */
export const subnetSettingsIgnored: AlertRule = {
  name: 'JangadaSubnetSettingsIgnored',
  severity: 'warning',
  forMs: 30_000,
  plural: 'subnets have DHCP settings that a boot node ignores',
  command: 'jangada boot subnet ls',
  *problems({ machines, subnets }) {
    const links = subnets.length === 0 ? [] : bootLinksOf(machines)
    for (const record of subnets) {
      // A subnet with a relay is served under its own prefix length.
      const subnet = record.relays === undefined ? parseSubnet(record.subnet) : undefined
      if (subnet === undefined) continue
      const link = links.find(
        ({ served }) => served.prefixLength !== subnet.prefixLength && overlap(served, subnet),
      )
      yield link && ignoredSettingsOf(record.subnet, link)
    }
  },
}

interface BootLink {
  readonly machine: MachineRecord
  readonly served: Subnet
}

/** The links of ready machines come first. Restricted workers serve no DHCP, whatever they report. */
const bootLinksOf = (machines: readonly MachineRecord[]): readonly BootLink[] =>
  ['ready', 'lost']
    .flatMap((status) => machines.filter((machine) => statusOf(machine) === status))
    .filter(({ roleCeiling }) => roleCeiling === 'voter')
    .flatMap((machine) =>
      (machine.dhcpSubnets ?? [])
        .flatMap(({ subnet }) => parseSubnet(subnet) ?? [])
        .map((served) => ({ machine, served })),
    )

const ignoredSettingsOf = (subnet: string, { machine, served }: BootLink): Problem => ({
  subject: subnet.replace('/', '-'),
  machine,
  summary: `${machine.name} ignores the DHCP settings of ${subnet}`,
  description:
    `${machine.name} serves ${formatSubnet(served)}, so it uses the default range, router, name servers and DHCP mode ` +
    `instead of the settings of ${subnet}. Next: correct the prefix length of its link, or move the settings: read them ` +
    `with "jangada boot subnet ls --full", then run "jangada boot subnet unset ${subnet}" and ` +
    `"jangada boot subnet set ${formatSubnet(served)} NAME=VALUE…"`,
  isOutdated: statusOf(machine) === 'lost',
})

/** Machines run the same few images, so there is one problem for each image. */
export const systemImageOld: AlertRule = {
  name: 'JangadaSystemImageOld',
  severity: 'warning',
  forMs: 120_000,
  plural: 'system images are old',
  command: 'jangada status',
  problems: ({ machines, commonWallMs, systemImageMaxAgeDays: daysMax }) =>
    runningImages(machines)
      .filter(({ date }) => imageAgeDays(date, commonWallMs) > daysMax)
      .map(({ date }) => ({
        subject: date,
        summary: `the system image of ${date} is older than ${daysMax} days`,
        description:
          `Machines run a system image without the security updates since ${date}. Next: build a new one with ` +
          '"jangada boot image build --refresh", and roll it out: see "jangada docs system-image"',
      })),
}

const limitConditions = [
  'FileDescriptorPressure',
  'OpenFilesPressure',
  'SocketPressure',
  'ConntrackPressure',
  'PIDPressure',
] as const

export const nearLimit: AlertRule = {
  name: 'JangadaNearLimit',
  severity: 'warning',
  forMs: 60_000,
  plural: 'machines are near a limit of sockets, files or processes',
  command: 'jangada machines',
  problems: (facts) =>
    conditionProblems(
      facts,
      limitConditions,
      (name) => `${name} is near a limit of sockets, files or processes`,
    ),
}
