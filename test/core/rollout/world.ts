/**
 * One project for the cases in `testdata`. Replica N is on the machine mN, and the global service `agent` is on m1 to m3. Agents
 * report only what a command says.
 *
 * | command | effect |
 * |---|---|
 * | `file NAME [parallelism=N] [start-first] [rollback] [host] [default-times] [global] [after=SERVICE[@N]:KIND] [secret] [network=X] [group=X]` | defines a revision. Its delay is 5 s |
 * | `deploy SERVICE=FILE[*REPLICAS]… [canary=N]` | changes and starts services together |
 * | `start`, `restart`, `stop`, `remove SERVICE…` | a client's request |
 * | `ready`, `unchecked`, `recovered`, `crash`, `fail`, `disk-error`, `exit`, `gone REPLICA…` | the agent's report on `web@1`, `agent/m1`, or all of `web` |
 * | `unit-stop`, `unit-start UNIT` | a client's request for one unit |
 * | `lose`, `off`, `back MACHINE…` | a machine is lost, has no placements any more, or is ready again |
 * | `serve SECONDS FILE=FAILED/TOTAL…` | time, in each second of which the proxies count these responses |
 * | `secret`, `wait SECONDS`, `elect` | a new value, time, a new leader |
 */
import { assert, assertPresent } from '../../../src/base/assert.ts'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { sameJson } from '../../../src/base/encoding/same-json.ts'
import type { StartCondition } from '../../../src/base/units/placement-rules.ts'
import { byInstance, pointerOn, serviceOf } from '../../../src/base/units/services.ts'
import type { CountedService, ServiceStatus } from '../../../src/core/records/schemas/service.ts'
import type { StoredUnit, UnitStateRecord } from '../../../src/core/records/schemas/unit.ts'
import { mayRun } from '../../../src/core/rollout/condition.ts'
import { Dependencies } from '../../../src/core/rollout/dependencies.ts'
import type { Interval, Tally } from '../../../src/core/rollout/error-rates.ts'
import { nextStep, type Step } from '../../../src/core/rollout/next-step.ts'
import { RolloutMemory } from '../../../src/core/rollout/memory.ts'
import type {
  RolloutRules,
  ServiceSituation,
  UnitSituation,
} from '../../../src/core/rollout/types.ts'
import { runs } from '../../support/unit-state.ts'

const short = (text: string): string => text.replaceAll(/@?\.service/g, '')

const reports = {
  ready: { run: { state: 'running', health: 'healthy' } },
  unchecked: { run: { state: 'running' } },
  recovered: { run: { state: 'running', health: 'healthy' }, restarts: 1, restartedMs: 1 },
  crash: { run: runs.restarting, message: 'exit code 1' },
  fail: {
    run: { state: 'running', health: 'unhealthy' },
    message: 'its health check fails',
  },
  'disk-error': {
    run: { state: 'failed-to-start', step: 'command', fault: 'machine', next: 'restart' },
    message: 'read-only file system',
  },
  exit: { run: runs.completed },
  gone: { run: runs.none, containerId: '' },
} as const

function rulesFrom(words: readonly string[]): RolloutRules {
  const valueOf = (key: string) => words.find((each) => each.startsWith(`${key}=`))?.split('=')[1]
  const parallelism = valueOf('parallelism')
  const network = valueOf('network')
  const [dependency, kind] = valueOf('after')?.split(':') ?? []
  const update = {
    parallelism: Number(parallelism),
    delayMs: 5000,
    monitorMs: 5000,
    startsFirst: words.includes('start-first'),
    ...(words.includes('default-times') && ({ hasDefaultTimes: true } as const)),
    ...(words.includes('rollback') && ({ rollsBack: true } as const)),
  }
  return {
    update: parallelism === undefined ? undefined : update,
    startConditions: dependency
      ? [
          {
            unit: `${dependency}${/@|^agent$/.test(dependency) ? '' : '@'}.service`,
            kind: kind as StartCondition['kind'],
          },
        ]
      : [],
    isOrderedAcrossMachines: true,
    isGlobal: words.includes('global'),
    task: undefined,
    comparesErrorRates: words.includes('host'),
    groupPlacement: valueOf('group'),
    secrets: words.includes('secret') ? ['key'] : [],
    networks: network === undefined ? {} : { default: network },
  }
}

export class World {
  /** Every step so far. */
  readonly steps: Step[] = []
  /** Each step reads and judges all units, as if all had changed. */
  visitsAll = false
  /** A benchmark puts its clock around this. */
  takeStep = runWithoutYielding<Step>
  readonly #files = new Map<string, RolloutRules>()
  readonly #services = new Map<string, { record: CountedService; observed: number }>()
  readonly #statuses = new Map<string, ServiceStatus>()
  readonly #units = new Map<string, StoredUnit>()
  /** By unit, then by machine. */
  readonly #states = new Map<string, Map<string, UnitStateRecord>>()
  readonly #memories = new Map<string, RolloutMemory>()
  readonly #machines = new Map<string, string>()
  readonly #printed = new Map<string, string>()
  readonly #responses = new Map<string, Interval[]>()
  #secretVersion: number | undefined
  #nowMs = 0
  #counter = 0

  /** Runs a command, and takes steps until nothing changes. */
  run(line: string): readonly string[] {
    const [command = '', ...words] = line.split(' ')
    if (command === 'serve')
      return Array.from({ length: Number(words[0]) }, () => this.#serve(words.slice(1))).flat()
    if (command === 'elect' || command === 'deploy') this.#responses.clear()
    if (command === 'file') this.#files.set(words[0] ?? '', rulesFrom(words))
    else if (command === 'deploy') this.#deploy(words)
    else if (command === 'wait') this.#nowMs += Number(words[0]) * 1000
    else if (['lose', 'off', 'back'].includes(command))
      for (const each of words) this.#setMachine(each, command)
    else if (command.startsWith('unit-')) this.#requestUnit(command, `${words[0]}.service`)
    else if (command === 'secret') {
      this.#counter += 1
      this.#secretVersion = this.#counter
      for (const { set } of this.#memories.values()) set.markAllChanged()
    } else if (command === 'elect') this.#memories.clear()
    else if (command in reports)
      for (const each of words) this.#report(command as keyof typeof reports, each)
    else for (const each of words) this.#request(command, each)
    const lines: string[] = []
    for (let isDone = false; !isDone;) {
      const before = JSON.stringify([[...this.#units], [...this.#statuses]])
      lines.push(...[...this.#services.keys()].flatMap((name) => this.#step(name)))
      isDone = before === JSON.stringify([[...this.#units], [...this.#statuses]])
    }
    return [...lines, ...this.#statusLines()]
  }

  memoryOf(service: string): RolloutMemory {
    const memory = this.#memories.get(service) ?? new RolloutMemory()
    this.#memories.set(service, memory)
    return memory
  }

  has(name: string): boolean {
    return this.#services.has(name) || this.#units.has(name)
  }

  #serve(words: readonly string[]): readonly string[] {
    const interval = new Map<string, Tally>()
    for (const [revision = '', failed, total] of words.map((word) => word.split(/[=/]/)))
      interval.set(revision, { failed: Number(failed), total: Number(total) })
    for (const intervals of this.#responses.values()) intervals.push(interval)
    return this.run('wait 1')
  }

  #markChanged(unit: string): void {
    this.memoryOf(serviceOf(unit)).set.markChanged(unit)
  }

  #setMachine(machine: string, state: string): void {
    this.#machines.set(machine, state)
    for (const unit of this.#unitNames())
      if (machinesOf(unit).includes(machine)) this.#markChanged(unit)
  }

  #deploy(words: readonly string[]): void {
    const canaries = words.find((each) => each.startsWith('canary='))?.slice('canary='.length)
    for (const word of words.filter((each) => !each.startsWith('canary='))) {
      const [service, revision = '', count] = word.split(/[=*]/)
      const { isGlobal } = this.#rules(revision)
      const name = `${service}${isGlobal ? '' : '@'}.service`
      const old = this.#services.get(name)?.record
      this.#put({
        v: 1,
        kind: 'counted',
        name,
        project: 'shop',
        target: { revision },
        desired: 'launched',
        replicas: isGlobal ? 'global' : Number(count ?? old?.replicas ?? 1),
        ...(canaries && old && { canary: { replicas: Number(canaries), other: old.target } }),
        request: (old?.request ?? 0) + 1,
        deployments: (old?.deployments ?? 0) + 1,
        restartRequests: old?.restartRequests ?? 0,
      })
    }
  }

  #request(command: string, service: string): void {
    const { record } = assertPresent(this.#services.get(`${service}@.service`), service)
    this.#put({
      ...record,
      desired: command === 'stop' ? 'loaded' : command === 'remove' ? 'removed' : 'launched',
      request: record.request + 1,
      restartRequests: record.restartRequests + Number(command === 'restart'),
    })
  }

  #requestUnit(command: string, name: string): void {
    const desired = command === 'unit-stop' ? 'loaded' : 'launched'
    this.#units.set(name, { ...assertPresent(this.#units.get(name), name), desired })
    this.#markChanged(name)
  }

  #put(record: CountedService): void {
    this.#counter += 1
    this.#services.set(record.name, { record, observed: this.#counter })
  }

  #rules = (revision: string): RolloutRules => assertPresent(this.#files.get(revision), revision)

  #report(kind: keyof typeof reports, word: string): void {
    const [name, only] = word.split('/')
    for (const unit of this.#unitNames().filter((each) =>
      [each, serviceOf(each)].map(short).includes(name ?? ''),
    )) {
      const record = this.#units.get(unit)
      const states = this.#states.get(unit) ?? new Map<string, UnitStateRecord>()
      this.#states.set(unit, states)
      this.#markChanged(unit)
      for (const machine of only === undefined ? machinesOf(unit) : [only]) {
        this.#counter += 1
        states.set(machine, {
          v: 1,
          unit,
          machine,
          generation: 1,
          runId: this.#counter,
          image: '',
          imageDigest: '',
          hash: record === undefined ? '' : pointerOn(record, machine).hash,
          restarts: 0,
          sinceMs: 0,
          message: '',
          containerId: String(this.#counter),
          ...reports[kind],
        })
      }
      const ended = { exit: { isFailure: false }, message: '', atMs: 0, machine: '' } as const
      if (kind === 'exit' && record !== undefined) this.#units.set(unit, { ...record, ended })
      if (kind === 'gone' && record === undefined) this.#states.delete(unit)
    }
  }

  #unitNames = (): string[] =>
    [...new Set([...this.#units.keys(), ...this.#states.keys()])].toSorted(byInstance)

  #unitsOf = (service: string): string[] =>
    this.#unitNames().filter((unit) => serviceOf(unit) === service)

  #unitSituation(name: string): UnitSituation {
    const record = this.#units.get(name)
    const copies = machinesOf(name)
      .filter((machine) => (this.#machines.get(machine) ?? 'back') === 'back')
      .map((machine) => ({
        machine,
        state: this.#states.get(name)?.get(machine),
        placement: record && {
          v: 1 as const,
          unit: name,
          machine,
          placedMs: 0,
          hash: pointerOn(record, machine).hash,
          desired: record.desired === 'launched' ? record.desired : ('loaded' as const),
        },
      }))
    const lostMachines = machinesOf(name).filter(
      (machine) => this.#machines.get(machine) === 'lose',
    )
    return { name, record, copies, lostMachines, crash: undefined }
  }

  #situation(name: string): ServiceSituation {
    const { record, observed = 0 } = { ...this.#services.get(name) }
    return {
      name,
      record,
      observed,
      status: this.#statuses.get(name),
      unitNames: () => this.#unitsOf(name),
      unitOf: (unit) =>
        this.#units.has(unit) || this.#states.has(unit) ? this.#unitSituation(unit) : undefined,
      rulesOf: (unit, revision) => {
        const rules = this.#rules(revision)
        return {
          ...rules,
          startConditions: rules.startConditions.filter((each) => each.unit !== unit),
        }
      },
      restartVersionOf: () => this.#secretVersion,
      responsesOf: (hash) => {
        const intervals = this.#responses.get(hash) ?? []
        this.#responses.set(hash, intervals)
        return { intervals, areErrorsConfirmed: true }
      },
    }
  }

  #step(name: string): readonly string[] {
    if (this.visitsAll) for (const { set } of this.#memories.values()) set.markAllChanged()
    const replicasOfService = (each: string) => {
      const { set } = this.memoryOf(each)
      if (each !== name) runWithoutYielding(set.update(this.#situation(each)))
      return set.replicas
    }
    const siblings = () =>
      Array.from(this.#services.values(), ({ record }) => ({
        name: record.name,
        startConditions: this.#rules(record.target.revision).startConditions,
        isStopping:
          record.desired !== 'launched' &&
          this.#unitsOf(record.name).some((unit) => this.#unitSituation(unit).copies.some(mayRun)),
      }))
    const step = this.takeStep(
      nextStep({
        service: this.#situation(name),
        memory: this.memoryOf(name),
        siblings,
        dependencies: new Dependencies(replicasOfService, (each) => this.#situation(each)),
        nowMs: this.#nowMs,
        wallMs: 0,
      }),
    )
    this.steps.push(step)
    if (step.status !== undefined) this.#statuses.set(name, step.status)
    else for (const records of [this.#statuses, this.#services]) records.delete(name)
    const lines = step.writes.flatMap(({ name: unit, record }) => {
      const changes = describeChanges(this.#units.get(unit), record)
      if (record === undefined) this.#units.delete(unit)
      else this.#units.set(unit, record)
      this.#markChanged(unit)
      return changes.length === 0 ? [] : `${short(unit)}: ${changes.join(', ')}`
    })
    const failure =
      step.failure && `asks for a rollback: ${short(step.failure.unit)}: ${step.failure.reason}`
    return [
      ...lines,
      ...this.#ifChanged(`failure ${name}`, failure ? `${short(name)} ${failure}` : ''),
    ]
  }

  #statusLines(): readonly string[] {
    const names = new Set([
      ...this.#statuses.keys(),
      ...this.#printed.keys().filter((each) => !each.includes(' ')),
    ])
    return [...names].flatMap((name) => {
      const status = this.#statuses.get(name)
      if (status === undefined) return this.#ifChanged(name, `${short(name)} is gone`)
      const { phase, counts, waitsFor } = status
      const where = waitsFor?.machine === undefined ? '' : `/${waitsFor.machine}`
      if (waitsFor?.kind === 'start')
        assert(
          counts.ready < counts.wanted,
          'a replica is not called unready while all count as ready',
        )
      const reason = waitsFor === undefined ? '' : `; ${waitsFor.unit}${where}: ${waitsFor.reason}`
      const numbers = `${counts.updated} updated and ${counts.ready} ready of ${counts.wanted}`
      return this.#ifChanged(name, short(`${name} is ${phase}, ${numbers}${reason}`))
    })
  }

  #ifChanged(key: string, line: string): readonly string[] {
    const before = this.#printed.get(key)
    this.#printed.set(key, line)
    return line === before || line === '' ? [] : [line]
  }
}

const machinesOf = (unit: string): readonly string[] =>
  unit.includes('@') ? [`m${/@(\d+)/.exec(unit)?.[1]}`] : ['m1', 'm2', 'm3']

function describeChanges(
  before: StoredUnit | undefined,
  after: StoredUnit | undefined,
): readonly string[] {
  if (after === undefined) return ['deleted']
  const hold = sameJson(after.hold, before?.hold)
    ? []
    : [after.hold ? short(after.hold.message) : 'may start']
  if (before === undefined) return [`created with ${after.revision}`, ...hold]
  const moves = machinesOf(after.name).flatMap((machine) => {
    const from = pointerOn(before, machine)
    const to = pointerOn(after, machine)
    const where = after.name.includes('@') ? '' : ` on ${machine}`
    const move = from.revision === to.revision ? 'restarts' : `gets ${to.revision}`
    return from.hash === to.hash ? [] : move + where
  })
  return [...moves, ...(before.desired === after.desired ? [] : [after.desired]), ...hold]
}
