/**
 * The systemd of a simulated machine. It keeps running when the agent's process ends. The program in `ExecStart=`
 * decides what a service does: `/bin/true` and `/bin/false` exit at once, and any other program keeps running.
 * `test/node/agent/host-units.rack.test.ts` checks the same behaviour with a real systemd.
 */
import { JangadaError } from '../../../src/base/errors.ts'
import type { HostUnitOwner, HostUnitStatus } from '../../../src/base/units/host-units.ts'
import type { UnitName } from '../../../src/base/ids.ts'
import type { HostUnits } from '../../../src/ports/host/host-units.ts'
import type { SimulatedTime } from './clock.ts'
import { SimulatedOutput } from './engine/output.ts'

const stepMs = 20
/** systemd's default `StartLimitBurst=`. */
const startsMax = 5

interface Unit {
  text: string
  owner: HostUnitOwner
  status: HostUnitStatus
}

const neverRun: HostUnitStatus = {
  loadError: undefined,
  active: 'inactive',
  sub: 'dead',
  hasJob: false,
  result: 'success',
  invocationId: '',
  lastRunUs: 0,
  restarts: 0,
  exitCode: undefined,
  isConditionUnmet: false,
}

const requirementsOf = ({ text }: Unit): string[] =>
  [...text.matchAll(/^(?:Requires|BindsTo)=(.+)$/gm)].flatMap(([, names = '']) => names.split(' '))

export class SimulatedSystemd {
  /** The units that come with the machine's operating system. The agent did not install them. */
  readonly machineUnits = new Set(['docker.service'])
  /** The names of the units that have run, in order, with one entry for each run. */
  readonly runs: string[] = []
  isAnswering = true
  readonly #time: Pick<SimulatedTime, 'after'>
  readonly #units = new Map<string, Unit>()
  readonly #journals = new Map<string, SimulatedOutput>()
  readonly #permitFiles = new Set<string>()
  readonly #listeners = new Set<() => void>()

  constructor(time: Pick<SimulatedTime, 'after'>) {
    this.#time = time
  }

  isActive(name: string): boolean {
    return this.#units.get(name)?.status.active === 'active'
  }

  journalOf(name: string): SimulatedOutput {
    const journal = this.#journals.get(name) ?? new SimulatedOutput()
    this.#journals.set(name, journal)
    return journal
  }

  /** Undefined for a unit that is not installed. */
  fileOf(name: string): string | undefined {
    return this.#units.get(name)?.text
  }

  /** Starts a unit as a timer or `systemctl start` does. */
  start(name: string): void {
    const unit = this.#units.get(name)
    if (unit === undefined || unit.status.active === 'active' || unit.status.hasJob) return
    for (const other of requirementsOf(unit)) this.start(other)
    this.#set(unit, { hasJob: true, restarts: 0 })
    this.#time.after(stepMs, () => this.#run(name, unit))
  }

  /** The unit's program ends by itself. */
  exit(name: string, code: number): void {
    const unit = this.#units.get(name)
    if (unit !== undefined) this.#end(name, unit, code)
  }

  /** Also stops the units that require this one. */
  stop(name: string): void {
    const unit = this.#units.get(name)
    if (unit === undefined || (unit.status.sub === 'dead' && !unit.status.hasJob)) return
    this.#set(unit, { active: 'inactive', sub: 'dead', hasJob: false, result: 'success' })
    for (const [other, each] of this.#units)
      if (requirementsOf(each).includes(name)) this.stop(other)
  }

  /** Kills the unit's processes, as the fencer does. Also deletes its permit file, so the unit cannot restart. */
  fence(id: string): void {
    this.#permitFiles.delete(id)
    for (const [name, unit] of this.#units) {
      if (unit.owner.fence?.id === id && this.isActive(name)) this.#end(name, unit, undefined)
    }
  }

  powerOff(): void {
    for (const name of this.#units.keys()) this.stop(name)
    this.#units.clear()
    this.#journals.clear()
    this.#permitFiles.clear()
  }

  /**
   * Connects an agent's process. `untilRunning` waits while that process is paused, and never resolves if the process
   * has ended.
   */
  connect(untilRunning = (): Promise<void> => Promise.resolve()): HostUnits {
    const call = async <T>(act: () => T): Promise<T> => {
      await new Promise<void>((resolve) => this.#time.after(stepMs, resolve))
      await untilRunning()
      if (!this.isAnswering) throw new JangadaError('JGD_COMMAND_FAILED', 'systemd: no response')
      return act()
    }
    return {
      dockerSocket: '/run/jangada-docker.sock',
      permitFileOf: (id) => `/run/jangada/permit-${id}`,
      list: async () =>
        [...this.#units].map(([name, { owner, status }]) => {
          return { name: name as UnitName, owner, status: this.isAnswering ? status : undefined }
        }),
      listOwners: async () =>
        [...this.#units].map(([name, { owner }]) => ({
          name: name as UnitName,
          owner,
          status: undefined,
        })),
      watch: (listener, signal) => {
        const notify = (): void => void untilRunning().then(listener)
        this.#listeners.add(notify)
        signal.addEventListener('abort', () => this.#listeners.delete(notify))
      },
      findMachineUnits: (names) => call(() => new Set(names).intersection(this.machineUnits)),
      install: (name, text, owner) => call(() => this.#install(name, text, owner)),
      recordStart: async (name, start) => {
        const unit = this.#units.get(name)
        if (unit === undefined) return
        const { start: _before, ...owner } = unit.owner
        unit.owner = { ...owner, ...(start && { start }) }
      },
      start: (name) => call(() => this.start(name)),
      stop: (name) => call(() => this.stop(name)),
      beginRemoval: async (name) => {
        const unit = this.#units.get(name)
        if (unit !== undefined) unit.owner = { ...unit.owner, hash: '' }
        this.#permitFiles.delete(unit?.owner.fence?.id ?? '')
      },
      remove: (name) =>
        call(() => {
          this.stop(name)
          this.#units.delete(name)
        }),
      logs: (name, options, signal) => this.journalOf(name).read(options, signal, () => true),
      watchLogs: (name, listener, signal) => this.journalOf(name).watch(listener, signal),
    }
  }

  #install(name: string, text: string, owner: HostUnitOwner): void {
    const known = this.#units.get(name)
    if (known !== undefined) return void Object.assign(known, { text, owner })
    this.#units.set(name, { text, owner, status: neverRun })
    if (owner.fence !== undefined) this.#permitFiles.add(owner.fence.id)
  }

  #run(name: string, unit: Unit): void {
    // A stop has cancelled the systemd start job.
    if (!unit.status.hasJob) return
    const { fence } = unit.owner
    if (fence !== undefined && !this.#permitFiles.has(fence.id)) {
      return this.#set(unit, {
        active: 'inactive',
        sub: 'dead',
        hasJob: false,
        isConditionUnmet: true,
      })
    }
    const run = this.runs.push(name)
    const isOneshot = unit.text.includes('Type=oneshot')
    this.#set(unit, {
      ...neverRun,
      ...(isOneshot
        ? { active: 'activating', sub: 'start' }
        : { active: 'active', sub: 'running' }),
      invocationId: run.toString(16).padStart(32, '0'),
      lastRunUs: run,
      restarts: unit.status.restarts,
    })
    const program = /^ExecStart=\/bin\/(true|false)/m.exec(unit.text)?.[1]
    if (program === undefined) return
    this.#time.after(stepMs, () => {
      if (unit.status.sub !== 'dead') this.#end(name, unit, program === 'true' ? 0 : 1)
    })
  }

  /** `exitCode` is undefined after a signal. */
  #end(name: string, unit: Unit, exitCode: number | undefined): void {
    const result = exitCode === 0 ? 'success' : exitCode === undefined ? 'signal' : 'exit-code'
    const restarts = unit.status.restarts + 1
    if (unit.text.includes('Restart=always') && restarts < startsMax) {
      this.#set(unit, {
        active: 'activating',
        sub: 'auto-restart',
        hasJob: true,
        result,
        exitCode,
        restarts,
      })
      this.#time.after(100, () => this.#run(name, unit))
    } else if (exitCode === 0 && unit.text.includes('RemainAfterExit=yes')) {
      this.#set(unit, { active: 'active', sub: 'exited', result, exitCode })
    } else if (exitCode === 0)
      this.#set(unit, { active: 'inactive', sub: 'dead', result, exitCode })
    else this.#set(unit, { active: 'failed', sub: 'failed', result, exitCode })
  }

  #set(unit: Unit, change: Partial<HostUnitStatus>): void {
    unit.status = { ...unit.status, ...change }
    for (const listener of this.#listeners) listener()
  }
}
