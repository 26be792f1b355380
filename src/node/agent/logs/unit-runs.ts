/**
 * Gives `node/logs` the output of this machine's units. The sources are their containers, the saved output of previous
 * runs, and the journal (for host units).
 */
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { lastItems, type OutputLine } from '../../../base/logs/output-lines.ts'
import { jobOf, ownerOf } from '../../../core/reconcile/labels.ts'
import type { Containers, LogOptions } from '../../../ports/engine/containers.ts'
import type { HostUnits } from '../../../ports/host/host-units.ts'
import { journalId, type LocalRuns, type Run } from '../../logs/runs.ts'
import { engineDownError } from '../engine/find-container.ts'
import type { PreviousRuns, SavedRun } from './previous-runs.ts'

export interface UnitRunsOptions {
  readonly clusterId: string
  readonly containers: Pick<Containers, 'logs' | 'watchLogs'>
  readonly hostUnits: Pick<HostUnits, 'logs' | 'watchLogs'>
  readonly previousRuns: Pick<PreviousRuns, 'read' | 'hadNoOutput' | 'onRemoved'>
}

const runningStates: ReadonlySet<ContainerFacts['state']> = new Set([
  'running',
  'paused',
  'restarting',
])

export class UnitRuns implements LocalRuns {
  readonly #options: UnitRunsOptions
  readonly #listeners = new Set<() => void>()
  #runs: readonly Run[] = []
  /** The ids of the containers that were running when the engine last answered. */
  #running: ReadonlySet<string> = new Set()
  /** The runs of the containers when the engine last answered. */
  #containerRuns: readonly Run[] = []
  #installedHostUnits: ReadonlySet<string> = new Set()
  #isEngineReachable = false
  /** A fingerprint of the last `update` arguments, used to skip updates that change nothing. */
  #fingerprint = ''

  constructor(options: UnitRunsOptions) {
    this.#options = options
  }

  /** `containers` is undefined while the engine does not answer. */
  update(containers: readonly ContainerFacts[] | undefined, hostUnits: readonly string[]): void {
    const summary = `${containers?.map(({ id, state }) => id + state).join() ?? '-'} ${hostUnits.join()}`
    if (summary === this.#fingerprint) return
    this.#fingerprint = summary
    const started = (containers ?? [])
      .filter(({ state }) => state !== 'created')
      .toSorted((a, b) => (a.startedAtMs ?? 0) - (b.startedAtMs ?? 0))
    this.#isEngineReachable = containers !== undefined
    const running = started.flatMap(({ id, state }) => (runningStates.has(state) ? id : []))
    if (containers !== undefined) this.#running = new Set(running)
    this.#installedHostUnits = new Set(hostUnits)
    const containerRuns = started.flatMap((container) => this.#runOfContainer(container) ?? [])
    if (containers !== undefined) this.#noticeRemovals(containerRuns)
    this.#runs = [...containerRuns, ...hostUnits.map((unit) => this.#runOfJournal(unit))]
    for (const listener of this.#listeners) listener()
  }

  #noticeRemovals(containerRuns: readonly Run[]): void {
    const ids = new Set(containerRuns.map(({ id }) => id))
    for (const { unit, id, isJobInstance } of this.#containerRuns)
      if (!ids.has(id) && isJobInstance !== true) this.#options.previousRuns.onRemoved(unit, id)
    this.#containerRuns = containerRuns
  }

  list(): readonly Run[] {
    return this.#runs
  }

  currentRunsOf(unit: string): readonly Run[] {
    if (!this.#isEngineReachable && !this.#installedHostUnits.has(unit)) throw engineDownError()
    return this.#runs.filter((run) => run.unit === unit)
  }

  async previousRunOf(unit: string): Promise<Run | undefined> {
    const saved = await this.#options.previousRuns.read(unit)
    if (saved === undefined) return undefined
    return {
      unit,
      id: saved.containerId,
      generation: saved.generation,
      ...(saved.isTruncated && { savedSinceUs: saved.lines[0]?.timeUs ?? 0 }),
      ...(saved.isOutdated && { isOutdated: true }),
      isRunning: () => false,
      read: (options) => readSaved(saved, options),
      watch: async () => undefined,
    }
  }

  watch(listener: () => void, signal: AbortSignal): void {
    if (signal.aborted) return
    this.#listeners.add(listener)
    signal.addEventListener('abort', () => this.#listeners.delete(listener), { once: true })
  }

  #runOfContainer(container: ContainerFacts): Run | undefined {
    const owner = ownerOf(container)
    if (owner?.clusterId !== this.#options.clusterId) return undefined
    const { id } = container
    const { unit, generation } = owner
    return {
      unit,
      id,
      generation,
      isJobInstance: jobOf(container) !== undefined,
      isRunning: () => this.#running.has(id),
      read: (options, signal) => this.#readContainer(unit, id, options, signal),
      watch: (listener, signal) =>
        this.#options.containers.watchLogs(id, listener, signal).catch((error: unknown) => {
          if (!isRemoved(error)) throw error
        }),
    }
  }

  async *#readContainer(
    unit: string,
    id: string,
    options: LogOptions,
    signal: AbortSignal,
  ): AsyncGenerator<readonly OutputLine[]> {
    const { containers, previousRuns } = this.#options
    try {
      yield* containers.logs(id, options, signal)
    } catch (error) {
      if (!isRemoved(error)) throw error
      if (previousRuns.hadNoOutput(id)) return
      const saved = await previousRuns.read(unit)
      if (saved?.containerId === id) yield* readSaved(saved, options)
      else throw new JangadaError('JGD_NOT_FOUND', `the container of ${unit} has been removed`)
    }
  }

  #runOfJournal(unit: string): Run {
    const { hostUnits } = this.#options
    return {
      unit,
      id: journalId,
      isRunning: () => this.#installedHostUnits.has(unit),
      read: (options, signal) => this.#readJournal(unit, options, signal),
      watch: async (listener, signal) => hostUnits.watchLogs(unit, listener, signal),
    }
  }

  /** A journal stream never ends by itself, so stop following it when the unit is removed from this machine. */
  async *#readJournal(
    unit: string,
    options: LogOptions,
    signal: AbortSignal,
  ): AsyncGenerator<readonly OutputLine[]> {
    const end = new AbortController()
    const endIfRemoved = (): void => {
      if (options.follow && !this.#installedHostUnits.has(unit)) end.abort()
    }
    this.watch(endIfRemoved, end.signal)
    endIfRemoved()
    try {
      yield* this.#options.hostUnits.logs(unit, options, AbortSignal.any([signal, end.signal]))
    } finally {
      end.abort()
    }
  }
}

/** The engine reports a conflict for a container that it is removing. */
const isRemoved = (error: unknown): boolean =>
  isJangadaError(error, 'JGD_NOT_FOUND') || isJangadaError(error, 'JGD_CONFLICT')

async function* readSaved(
  saved: SavedRun,
  { tail = Infinity, sinceUs = 0 }: LogOptions,
): AsyncGenerator<readonly OutputLine[]> {
  const lines = lastItems(saved.lines, tail).filter(({ timeUs }) => timeUs >= sinceUs)
  if (lines.length > 0) yield lines
}
