/**
 * Decides when a machine resets its connections to a container of another machine. A container's own kernel ends its
 * connections, so this is needed only if that kernel is dead or cut off. The status `lost` does not prove that: a
 * machine whose node is stopped keeps serving. So the machine must also miss probes.
 */
import type { Destination } from '../../base/network/overlay.ts'
import type { BackendRecord, EndpointRecord } from '../records/schemas/overlay.ts'
import type { MachineSummary } from '../records/summaries.ts'
import { quarantineMs } from './bridges.ts'
import type { LocalView } from './local-view.ts'

/** For a container that has left the records, as after its replacement. A probe takes a second. */
const missesIfDeparted = 2
/** For a container whose unit waits for its machine. Its clients may have other replicas to turn to. */
const missesIfRecorded = 30

interface Known {
  readonly destination: Destination
  readonly containerId: string
  /** When it left the records, on the monotonic clock. */
  departedMs: number | undefined
  /** Its machine has been lost or silent, so it may have ended unheard. */
  wasCutOff: boolean
  /** Its connections were reset, and its machine has been silent since. */
  isReset: boolean
}

export interface GoneContainersInput {
  /** All containers to which this machine sends connections. */
  readonly records: readonly (EndpointRecord | BackendRecord)[]
  readonly machineOf: (id: string) => Pick<MachineSummary, 'status' | 'silent'> | undefined
  readonly view: Pick<LocalView, 'machine' | 'silentMachines'>
  readonly nowMs: number
}

export interface Verdict {
  readonly gone: readonly Destination[]
  /** A new container has the address, and may have connections of its own already. */
  readonly restarted: readonly Destination[]
}

export class GoneContainers {
  /** By machine, then by destination. So a machine's subnet and ports bound its entries. */
  readonly #known = new Map<string, Map<string, Known>>()
  /** The probes in a row that each lost machine of `#known` has missed, in the order of their last probes. */
  readonly #misses = new Map<string, number>()

  /** The lost machines that have containers to judge. The one whose last probe is oldest comes first. */
  get machinesToProbe(): readonly string[] {
    return [...this.#misses.keys()]
  }

  noteProbe(machine: string, isAnswered: boolean): void {
    const misses = this.#misses.get(machine)
    if (misses === undefined) return
    this.#misses.delete(machine)
    this.#misses.set(machine, isAnswered ? 0 : misses + 1)
  }

  /** Call this after each change of the input, and after probes. It returns each verdict once. */
  update(input: GoneContainersInput): Verdict {
    const restarted = this.#remember(input)
    const gone: Destination[] = []
    for (const [machine, containers] of this.#known) {
      gone.push(...this.#judge(machine, containers, input))
      if (containers.size > 0) continue
      this.#known.delete(machine)
      this.#misses.delete(machine)
    }
    return { gone, restarted }
  }

  /** What is left to do of a verdict that could not be carried out. A destination may serve again by now. */
  revise({ gone, restarted }: Verdict): Verdict {
    const serving = new Set<string>()
    for (const containers of this.#known.values())
      for (const [key, { isReset }] of containers) if (!isReset) serving.add(key)
    return {
      gone: gone.filter((each) => !serving.has(keyOf(each))),
      restarted: [...restarted, ...gone.filter((each) => serving.has(keyOf(each)))],
    }
  }

  /** Returns `Verdict.restarted`. */
  #remember({ records, view, nowMs }: GoneContainersInput): readonly Destination[] {
    const restarted: Destination[] = []
    for (const containers of this.#known.values())
      for (const known of containers.values()) known.departedMs ??= nowMs
    for (const record of records) {
      const { machine, containerId } = record
      if (machine === view.machine) continue
      const containers = this.#known.get(machine) ?? new Map<string, Known>()
      this.#known.set(machine, containers)
      for (const destination of destinationsOf(record)) {
        const key = keyOf(destination)
        const known = containers.get(key)
        if (known?.containerId === containerId) {
          known.departedMs = undefined
          continue
        }
        if (known?.wasCutOff === true) restarted.push(destination)
        containers.set(key, {
          destination,
          containerId,
          departedMs: undefined,
          wasCutOff: false,
          isReset: false,
        })
      }
    }
    return restarted
  }

  /** Returns one machine's part of `Verdict.gone`. */
  #judge(
    id: string,
    containers: Map<string, Known>,
    { machineOf, view, nowMs }: GoneContainersInput,
  ): readonly Destination[] {
    const machine = machineOf(id)
    // Such a machine has lost its subnet.
    const isRemoved = machine === undefined || machine.silent === true
    const isLost = machine?.status === 'lost'
    const misses = isLost ? (this.#misses.get(id) ?? 0) : 0
    if (isLost) this.#misses.set(id, misses)
    else this.#misses.delete(id)
    const gone: Destination[] = []
    for (const [key, known] of containers) {
      const { departedMs } = known
      const hasDeparted = departedMs !== undefined
      const isGone = hasDeparted
        ? isRemoved || misses >= missesIfDeparted
        : misses >= missesIfRecorded
      if (isGone && !known.isReset) gone.push(known.destination)
      known.isReset = isGone
      known.wasCutOff ||= isLost || view.silentMachines.has(id)
      if (!hasDeparted) continue
      // A container leaves the records before it stops, and its machine may die in between.
      const hasStopped = !isLost && nowMs >= departedMs + quarantineMs
      if (isGone || hasStopped) containers.delete(key)
    }
    return gone
  }
}

const keyOf = ({ address, port }: Destination): string =>
  port === undefined ? address : `${address}:${port}`

/** The units with `ForwardPorts=true` share the address of their machine. */
function destinationsOf(record: EndpointRecord | BackendRecord): readonly Destination[] {
  const { address } = record
  if (!('isForwarded' in record)) return [{ address }]
  return record.ports
    .filter(({ protocol }) => protocol === 'tcp')
    .map(({ target }) => ({ address, port: target }))
}
