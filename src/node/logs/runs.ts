/** The output of the units on this machine, as the agent provides it. */
import type { OutputLine } from '../../base/logs/output-lines.ts'
import type { LogOptions } from '../../ports/engine/containers.ts'

export const journalId = 'journal'

/** One container of a unit, or the journal of a host unit. */
export interface Run {
  readonly unit: string
  /** The id of the container, or `journalId`. */
  readonly id: string
  /** The generation of the container's placement. Absent for a journal. */
  readonly generation?: number
  readonly isJobInstance?: boolean
  /** Set if the container was removed and only part of its output was saved. The saved part begins at this time. */
  readonly savedSinceUs?: number
  /** Only for a saved run: a later container has run, and its output is lost. */
  readonly isOutdated?: true
  /** Whether more lines may come. */
  isRunning(): boolean
  /**
   * Like `Containers.logs`. After the removal of the container it reads the saved lines. Rejects with JGD_NOT_FOUND
   * if a later run has replaced them.
   */
  read(options: LogOptions, signal: AbortSignal): AsyncIterable<readonly OutputLine[]>
  /** Like `Containers.watchLogs`. */
  watch(listener: () => void, signal: AbortSignal): Promise<void>
}

export interface LocalRuns {
  /**
   * All started containers (oldest first) and all journals. While the engine is down, only journals are
   * listed.
   */
  list(): readonly Run[]
  /** The part of `list` that belongs to one unit. Throws JGD_ENGINE_DOWN. */
  currentRunsOf(unit: string): readonly Run[]
  /** The run whose container was removed last. */
  previousRunOf(unit: string): Promise<Run | undefined>
  /** Calls `listener` when the runs have changed, or one has ended, until `signal` aborts. */
  watch(listener: () => void, signal: AbortSignal): void
}
