/**
 * The table of the last heartbeat of each machine. Every voter keeps one. A new leader merges the tables of
 * all voters that it can reach. So an election never makes a machine look lost. The tables also preserve planned
 * silences, which agents announce before they restart.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import { assert } from '../../base/assert.ts'
import type { MachineId } from '../../base/ids.ts'

/**
 * This limit exceeds the largest supported cluster. Beyond it, the least recently updated entry is deleted.
 */
export const trackedMachinesMax = 20_000

/** The order of an agent's heartbeats. They travel through two voters, so a later one may arrive first. */
export interface HeartbeatPosition {
  /** Identifies the agent's process. Each process starts `sequence` at 1. */
  readonly run: string
  readonly sequence: number
}

/** The data that is kept from a machine's newest heartbeat, besides its time. */
export interface HeartbeatStatus {
  readonly position: HeartbeatPosition
  /** The end of a planned silence, on this voter's monotonic clock; 0 when there is none. */
  readonly silentUntilMs: number
  /** The agent has announced that its machine shuts down. */
  readonly shutsDown?: true
}

/** An entry as one voter sends it to another. It holds ages, because monotonic clocks have no common zero. */
export interface HeartbeatAge {
  readonly machine: MachineId
  /** The time since the machine's last heartbeat or registration. */
  readonly ageMs: number
  /** The machine's last heartbeat and its age. Absent when the voter has heard from it only in other ways. */
  readonly last?: HeartbeatPosition & { readonly ageMs: number; readonly shutsDown?: true }
  /** The remaining time of a planned silence. */
  readonly silentForMs?: number
}

interface Entry {
  readonly atMs: number
  readonly status: (HeartbeatStatus & { readonly receivedAtMs: number }) | undefined
}

/**
 * Whether the same process sent the heartbeat `position` before the heartbeat `other`. Always false for
 * heartbeats of two processes, because their order is not known.
 */
export const isEarlier = (
  position: HeartbeatPosition,
  other: HeartbeatPosition | undefined,
): boolean => position.run === other?.run && position.sequence < other.sequence

/** Invariant: a machine's timestamp never decreases. The map is ordered by last update. */
export class HeartbeatTable {
  readonly #entries = new Map<MachineId, Entry>()

  /**
   * Records that a voter heard from the machine at `atMs`. `status`: the status in the heartbeat; undefined
   * if the message was not a heartbeat.
   */
  record(machine: MachineId, atMs: number, status?: HeartbeatStatus): void {
    const previousEntry = this.#entries.get(machine)
    const isLater = previousEntry === undefined || previousEntry.atMs < atMs
    const isNewStatus = status !== undefined && isNewer(status, atMs, previousEntry?.status)
    if (!isLater && !isNewStatus) return
    const entry = {
      atMs: isLater ? atMs : previousEntry.atMs,
      status: isNewStatus ? { ...status, receivedAtMs: atMs } : previousEntry?.status,
    }
    setNewest(this.#entries, machine, entry, trackedMachinesMax)
  }

  lastHeartbeatMs(machine: MachineId): number | undefined {
    return this.#entries.get(machine)?.atMs
  }

  /** The end of the planned silence announced in the machine's last heartbeat; 0 when there is none. */
  silentUntilMs(machine: MachineId): number {
    return this.#entries.get(machine)?.status?.silentUntilMs ?? 0
  }

  hasAnnouncedShutdown(machine: MachineId): boolean {
    return this.#entries.get(machine)?.status?.shutsDown === true
  }

  /** The entries of the last `windowMs`. Older entries have no effect, so they are left out. */
  ages(nowMs: number, windowMs: number): HeartbeatAge[] {
    const ages: HeartbeatAge[] = []
    for (const [machine, { atMs, status }] of this.#entries) {
      assert(atMs <= nowMs, 'no heartbeat is from the future')
      if (nowMs - atMs > windowMs) continue
      const age = { machine, ageMs: nowMs - atMs }
      if (status === undefined) ages.push(age)
      else {
        const { position, receivedAtMs, shutsDown } = status
        const last = { ...position, ageMs: nowMs - receivedAtMs, ...(shutsDown && { shutsDown }) }
        ages.push({ ...age, last, silentForMs: Math.max(0, status.silentUntilMs - nowMs) })
      }
    }
    return ages
  }

  /**
   * Merges the table of another voter. Network latency makes a heartbeat look newer, never older, so a machine is never
   * declared lost too early.
   */
  merge(ages: readonly HeartbeatAge[], nowMs: number): void {
    for (const { machine, ageMs, last, silentForMs = 0 } of ages) {
      if (ageMs < 0) continue
      this.record(machine, nowMs - ageMs)
      if (last === undefined) continue
      const { run, sequence, shutsDown } = last
      const silentUntilMs = silentForMs > 0 ? nowMs + silentForMs : 0
      this.record(machine, nowMs - last.ageMs, {
        position: { run, sequence },
        silentUntilMs,
        ...(shutsDown && { shutsDown }),
      })
    }
  }
}

/**
 * Compares heartbeats of one agent process by `sequence`, and all others by the time of their arrival. A voter that announces
 * the silence of a killed agent may know only an old `sequence`, so the arrival decides there too.
 */
function isNewer(status: HeartbeatStatus, atMs: number, other: Entry['status']): boolean {
  if (other === undefined) return true
  const { position } = status
  const [silent, active] = status.silentUntilMs > 0 ? [status, other] : [other, status]
  const isSilenceBehind =
    silent.silentUntilMs > 0 &&
    active.silentUntilMs === 0 &&
    !isEarlier(active.position, silent.position)
  if (position.run !== other.position.run) return atMs > other.receivedAtMs
  if (isSilenceBehind) return atMs >= other.receivedAtMs
  return position.sequence > other.position.sequence
}
