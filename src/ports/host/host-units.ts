/** The systemd of this machine, which runs the host units. */
import type {
  HostUnitOwner,
  HostUnitStart,
  InstalledHostUnit,
} from '../../base/units/host-units.ts'
import type { OutputLine } from '../../base/logs/output-lines.ts'
import type { LogOptions } from '../engine/containers.ts'

/** Unless a method says otherwise, it rejects with `JGD_COMMAND_FAILED` when systemd refuses or does not answer. */
export interface HostUnits {
  /** The socket through which host units reach the container engine; see `docs/host-units.md`. */
  readonly dockerSocket: string
  /** The file that exists from the installation of a unit with `Fencing=stop` until the fencer deletes it. */
  permitFileOf(fenceId: string): string
  /** The units that agents have installed since the machine started. Resolves even without systemd. */
  list(): Promise<readonly InstalledHostUnit[]>
  /** Like `list`, but without asking systemd: no unit has a status. */
  listOwners(): Promise<readonly InstalledHostUnit[]>
  /** Calls `listener` when the status of a listed unit may have changed, until `signal` aborts. */
  watch(listener: () => void, signal: AbortSignal): void
  /** The units among `names` that systemd can load, and that no agent has installed. */
  findMachineUnits(names: readonly string[]): Promise<ReadonlySet<string>>
  /** Writes or replaces the unit's file, and has systemd read it. */
  install(name: string, text: string, owner: HostUnitOwner): Promise<void>
  /** Sets `start` in the record (`HostUnitOwner`) of an installed unit. */
  recordStart(name: string, start: HostUnitStart | undefined): Promise<void>
  /** Clears a failure and the start limit, and queues a start. Does not wait for it. */
  start(name: string): Promise<void>
  /**
   * Resolves when the current run has ended, even if a socket or timer has started the next one. Rejects when `signal`
   * aborts; systemd then continues the stop.
   */
  stop(name: string, signal: AbortSignal): Promise<void>
  /**
   * Clears the hash in the unit's record, so that a restarted agent also completes the removal. Deletes the unit's
   * permit file.
   */
  beginRemoval(name: string): Promise<void>
  /** Deletes the file and the record of a stopped unit. Kills what is left in the slice of a fenced unit. */
  remove(name: string): Promise<void>
  /** The unit's journal, oldest first. With `follow`, it ends only when `signal` aborts. */
  logs(name: string, options: LogOptions, signal: AbortSignal): AsyncIterable<readonly OutputLine[]>
  /** Calls `listener` once, as soon as the unit's journal may have a new line, unless `signal` aborts first. */
  watchLogs(name: string, listener: () => void, signal: AbortSignal): void
}
