/**
 * Faults between machines. Connections behave like TCP: in order and without duplicates. Raft messages can
 * still arrive twice or out of order, because two members have several connections (see
 * `stream-pipe.ts`).
 */
import type { PathQuality } from '../ports/network/network.ts'
import type { SimulatedMachine } from '../machine.ts'
import { machinesMax } from '../shape.ts'
import { type FaultTools, secondMs } from './tools.ts'

export const networkFaults = {
  /** A new DHCP lease for one machine or two, perhaps with an address that another machine had before. */
  'new address': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    const { random } = tools
    const others = tools.cluster.machines.filter((each) => each !== machine)
    for (const each of [machine, ...(random.chance(0.5) ? [random.pick(others)] : [])]) {
      changeAddress(tools, each, freeAddress(tools, each))
    }
    return true
  },
  /** Every machine gets an address in another subnet, as when a rack is moved. */
  'new subnet': (tools: FaultTools): boolean => {
    const subnet = `10.${tools.random.integer(1, 250)}.0`
    for (const machine of tools.cluster.machines) {
      changeAddress(tools, machine, `${subnet}.${machine.address.split('.').at(-1)}`)
    }
    return true
  },
  partition: (tools: FaultTools): boolean => cutPaths(tools, true),
  'one-way cut': (tools: FaultTools): boolean => cutPaths(tools, false),
  'packet loss': (tools: FaultTools): boolean =>
    degradePaths(tools, { lossProbability: 0.02 + 0.4 * tools.random.fraction() }),
  'slow network': (tools: FaultTools): boolean =>
    degradePaths(tools, { delayMsMax: 2 + 100 * tools.random.fraction() ** 2 }),
  'repeated messages': (tools: FaultTools): boolean =>
    degradePaths(tools, { repeatProbability: 0.05 + 0.4 * tools.random.fraction() }),
  'reordered messages': (tools: FaultTools): boolean =>
    degradePaths(tools, { overtakeProbability: 0.05 + 0.4 * tools.random.fraction() }),
  /** Breaks connections, as when a firewall between two machines loses its connection table. */
  'broken connections': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    const others = tools.cluster.machines.filter((each) => each !== machine)
    const other = tools.random.pick(others)
    if (machine.process === undefined) return false
    tools.logNetwork(`connections of ${machine.name} and ${other.name} break`)
    machine.process.breakStreamsWith(other.host)
    return true
  },
} as const

function freeAddress({ cluster, random }: FaultTools, { address }: SimulatedMachine): string {
  const used = new Set(cluster.machines.map((machine) => machine.address))
  const subnet = address.slice(0, address.lastIndexOf('.'))
  const free = Array.from({ length: 2 * machinesMax }, (_, at) => `${subnet}.${at + 1}`)
  return random.pick(free.filter((each) => !used.has(each)))
}

/** Changes the machine's address. Sometimes the agent restarts at the same time. */
function changeAddress(tools: FaultTools, machine: SimulatedMachine, address: string): void {
  const restarts = machine.process !== undefined && tools.random.chance(0.3)
  tools.log(machine, `has the address ${address}${restarts ? ', and its agent restarts' : ''}`)
  if (restarts) machine.crash()
  machine.changeAddress(address)
  if (restarts) machine.startIfStopped()
}

function cutPaths(tools: FaultTools, isBothWays: boolean): boolean {
  const { machines, network } = tools.cluster
  const shuffled = tools.random.shuffle(machines)
  const size = tools.random.integer(1, machines.length - 1)
  const side = shuffled.slice(0, size)
  const other = shuffled.slice(size)
  const names = (of: readonly SimulatedMachine[]): string => of.map(({ name }) => name).join(' ')
  tools.logNetwork(`cut: ${names(side)} ${isBothWays ? '|' : '→'} ${names(other)}`)
  const paths: [string, string][] = []
  for (const a of side) {
    for (const b of other) {
      paths.push([a.host, b.host])
      if (isBothWays) paths.push([b.host, a.host])
    }
  }
  for (const [from, to] of paths) network.cut(from, to)
  tools.healWithin(8 * secondMs, () => {
    tools.logNetwork(`healed: ${names(side)} and ${names(other)}`)
    network.healPaths(paths)
  })
  return true
}

function degradePaths(tools: FaultTools, quality: Partial<PathQuality>): boolean {
  const { machines, network } = tools.cluster
  const paths = machines.flatMap((a) =>
    machines.filter((b) => b !== a).map((b) => [a.host, b.host] as const),
  )
  const degraded = paths.filter(() => tools.random.chance(0.5))
  tools.logNetwork(`${degraded.length} paths have ${JSON.stringify(quality)}`)
  for (const [from, to] of degraded) network.setQuality(from, to, quality)
  tools.healWithin(6 * secondMs, () => {
    tools.logNetwork(`these paths are normal again: ${Object.keys(quality).join(', ')}`)
    for (const [from, to] of degraded) network.restoreQuality(from, to, Object.keys(quality))
  })
  return true
}
