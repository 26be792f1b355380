/** A machine as `reconcile` sees it, with an engine that carries out every action immediately. */
import type { ContainerFacts } from '../../../src/base/units/engine-facts.ts'
import type { Generation, UnitName } from '../../../src/base/ids.ts'
import { engineNameOf, readLabels, writeLabels } from '../../../src/core/reconcile/labels.ts'
import { recordImagePull, recordFailedStart } from '../../../src/core/reconcile/history.ts'
import { reconcile } from '../../../src/core/reconcile/reconcile.ts'
import type {
  Action,
  DesiredUnit,
  ReconcileResult,
  ReportedState,
  UnitHistory,
  UnitRules,
  UpdateObstacle,
  Work,
} from '../../../src/core/reconcile/types.ts'
import { runs, systemdText } from '../../support/unit-state.ts'

export const clusterId = 'c'.repeat(32)

export const defaultRules: UnitRules = {
  restart: 'no',
  restartDelayMs: 100,
  startLimit: { burst: 5, resetAfterMs: 60_000 },
  ignoreFailure: false,
  after: [],
  requires: [],
  bindsTo: [],
}

export interface PlacementOptions {
  readonly generation?: number
  readonly hash?: string
  readonly desired?: 'loaded' | 'launched'
  readonly isLeaving?: boolean
  readonly ended?: DesiredUnit['ended']
  readonly hold?: string
  readonly retries?: number
  readonly launchRevision?: number
  readonly rules?: Partial<UnitRules>
  readonly stoppedDependency?: string
}

export class TestMachine {
  nowMs = 1000
  bootId = 'boot-1'
  engineUp = true
  /** Incremented on each engine restart. Undefined simulates an engine with Docker's live-restore. */
  engineInstance: number | undefined
  containers: ContainerFacts[] = []
  readonly work = new Map<UnitName, Work>()
  history: ReadonlyMap<UnitName, UnitHistory> = new Map()
  reported: ReadonlyMap<UnitName, ReportedState> = new Map()
  #desired = new Map<string, DesiredUnit>()
  #ids = 0
  lastResult: ReconcileResult | undefined

  place(name: string, options: PlacementOptions = {}): void {
    this.#desired.set(name, {
      name: name as UnitName,
      generation: (options.generation ?? 5) as Generation,
      hash: options.hash ?? 'hash-1',
      desiredState: options.desired ?? 'launched',
      isLeaving: options.isLeaving ?? false,
      ended: options.ended,
      hold: options.hold === undefined ? undefined : { message: options.hold },
      retries: options.retries,
      launchRevision: options.launchRevision ?? 1,
      ...(options.stoppedDependency !== undefined && {
        stoppedDependency: options.stoppedDependency,
      }),
      fileState: { kind: 'ready', rules: { ...defaultRules, ...options.rules } },
    })
  }

  placeWith(name: string, fileState: DesiredUnit['fileState']): void {
    this.place(name)
    this.#desired.set(name, { ...(this.#desired.get(name) as DesiredUnit), fileState })
  }

  unplace(name: string): void {
    this.#desired.delete(name)
  }

  /**
   * Starts a new agent on the same machine. It remembers nothing. If `reported` is true, the store still holds the unit
   * states that the previous agent reported.
   */
  restartAgent(reported = true): void {
    const { bootId, nowMs: sinceMs } = this
    this.reported = new Map(
      [...(reported ? (this.lastResult?.unitStates ?? []) : [])].flatMap(([name, unitState]) => {
        const { generation, hash } = this.#desired.get(name) ?? {}
        if (generation === undefined || hash === undefined) return []
        const message = this.message(name) ?? ''
        return [[name, { ...unitState, message, generation, hash, bootId, sinceMs }] as const]
      }),
    )
    this.history = new Map()
    this.work.clear()
  }

  /** Restarts the engine. Without live-restore, its containers end. */
  restartEngine(): void {
    for (const { id, state } of this.containers) if (state === 'running') this.exit(id, 0)
    this.engineInstance = (this.engineInstance ?? 0) + 1
  }

  /**
   * The machine loses power and boots again: all containers are dead, and a new agent starts.
   */
  powerCycle(): void {
    this.restartAgent()
    this.bootId = `${this.bootId}+`
    for (const { id } of this.containers) this.exit(id, 255)
  }

  reconcile(): readonly Action[] {
    this.lastResult = reconcile({
      clusterId,
      bootId: this.bootId,
      nowMs: this.nowMs,
      wallMs: this.nowMs,
      desired: [...this.#desired.values()],
      containers: this.engineUp
        ? this.containers.map((each) => this.#withReporter(each))
        : undefined,
      history: this.history,
      reported: this.reported,
      work: this.work,
    })
    this.history = this.lastResult.history
    return this.lastResult.actions
  }

  /** Tags an exited container with the engine instance that reports the exit. */
  #withReporter(container: ContainerFacts): ContainerFacts {
    const isReported = container.state === 'exited' && this.engineInstance !== undefined
    return isReported ? { ...container, reportedBy: String(this.engineInstance) } : container
  }

  /** Reconciles and carries out the actions until there are none. */
  settle(): readonly Action[] {
    const done: Action[] = []
    for (let round = 0; round < 20; round += 1) {
      const actions = this.reconcile()
      if (actions.length === 0) return done
      for (const action of actions) this.carryOut(action)
      done.push(...actions)
    }
    throw new Error(`never settles: ${JSON.stringify(done.slice(-3))}`)
  }

  carryOut(action: Action): void {
    if (action.kind === 'start') {
      for (const id of action.leftovers) this.remove(id)
      this.run(action.unit, action)
    } else if (action.kind === 'remove') {
      for (const { id } of action.containers) this.remove(id)
    } else if (action.kind === 'pull-images') this.recordPull(action.unit, undefined)
  }

  /** Adds a container that is already running. */
  run(
    unit: string,
    labels: { readonly generation?: number; readonly hash?: string; readonly restarts?: number },
  ): string {
    this.#ids += 1
    const id = `container-${this.#ids}`
    const { fileState } = this.#desired.get(unit) ?? {}
    const networks = fileState?.kind === 'ready' ? fileState.rules.networks : undefined
    this.containers.push({
      id,
      name: engineNameOf(unit, (labels.generation ?? 5) as Generation),
      image: 'busybox:jangada',
      imageDigest: 'sha256:1',
      labels: writeLabels({
        clusterId,
        unit: unit as UnitName,
        generation: (labels.generation ?? 5) as Generation,
        hash: labels.hash ?? 'hash-1',
        bootId: this.bootId,
        ...(this.engineInstance === undefined
          ? {}
          : { engineInstance: String(this.engineInstance) }),
        restarts: labels.restarts ?? 0,
        ...(networks && { networks }),
        stop: { before: [], signal: 'SIGINT', graceMs: 1234 },
      }),
      state: 'running',
      exitCode: undefined,
      startedAtMs: this.nowMs,
      finishedAtMs: undefined,
    })
    return id
  }

  exit(id: string, exitCode: number): void {
    this.containers = this.containers.map((each) =>
      each.id === id ? { ...each, state: 'exited', exitCode, finishedAtMs: this.nowMs } : each,
    )
  }

  remove(id: string): void {
    this.containers = this.containers.filter((each) => each.id !== id)
  }

  /** Records an image pull. `message` says why the pull failed, and is undefined if it succeeded. */
  recordPull(
    unit: string,
    message: string | undefined,
    run: UpdateObstacle['run'] = runs.pulling,
  ): void {
    const history = this.history.get(unit as UnitName) as UnitHistory
    this.history = new Map([
      ...this.history,
      [
        unit as UnitName,
        recordImagePull(history, message === undefined ? undefined : { run, message }, this.nowMs),
      ],
    ])
  }

  failStart(unit: string, message: string, isImageFailure = false): void {
    const history = this.history.get(unit as UnitName) as UnitHistory
    const failure = { timedOut: false, isImageFailure, fault: 'unknown', message } as const
    const desired = { fileState: { kind: 'ready' as const, rules: defaultRules } }
    const updated = recordFailedStart(history, failure, desired, this.nowMs)
    this.history = new Map([...this.history, [unit as UnitName, updated]])
  }

  idOf(unit: string): string {
    const found = this.containers.find(({ labels }) => readLabels(labels)?.unit === unit)
    if (found === undefined) throw new Error(`${unit} has no container`)
    return found.id
  }

  /** The state of a unit, such as `active/running`. */
  state(unit: string): string | undefined {
    const unitState = this.lastResult?.unitStates.get(unit as UnitName)
    return unitState && systemdText(unitState)
  }

  message(unit: string): string | undefined {
    const unitState = this.lastResult?.unitStates.get(unit as UnitName)
    return unitState && [unitState.message, unitState.outlook].filter(Boolean).join('; ')
  }
}

/** Actions as text, such as `start web.service`. */
export const summarize = (actions: readonly Action[]): string[] =>
  actions.map(({ kind, unit }) => `${kind} ${unit}`)
