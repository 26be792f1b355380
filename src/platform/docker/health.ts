/** Reads the results of health checks, and keeps the checks running when dockerd restarts. */
import { setTimeout } from 'node:timers/promises'
import type Docker from 'dockerode'
import { setNewest } from '../../base/collections/set-newest.ts'
import type { ContainerFacts, ContainerHealth } from '../../base/units/engine-facts.ts'
import type { DockerConnection } from './connection.ts'
import { isNotFoundError, statusOf } from './errors.ts'

type Inspection = Docker.ContainerInspectInfo
type Status = ContainerHealth['status']

/** How many characters to keep from a health check's output. The engine has the same limit. */
const outputMax = 4096
/** How many checks an inspection shows. */
const logLengthMax = 5
/** Maximum number of containers whose status is remembered. */
const containersMax = 4096
/** The engine's defaults, which an inspection shows as 0 or not at all. */
const defaults = { retries: 3, intervalNs: 30e9, timeoutNs: 30e9 }
/** What a busy engine may need in addition, to begin a check or to end a pause. Also the time before a retry. */
const delayMs = 5000
/** The time between two containers, so that the engine does not get hundreds of requests at once. */
const staggerMs = 100

/**
 * The engine forgets a container's health until its next check: `docker pause` sets the status to `unhealthy`, and a restart
 * of Docker 25 or later sets it to `starting` (moby/moby#47051). Requests would stop going to a healthy container. So the
 * earlier result remains until checks contradict it.
 */
export class HealthResults {
  /** Keyed by container: its latest status, and the start of that run. */
  readonly #results = new Map<string, { status: Status; startedAt: string }>()

  read(inspection: Inspection): Pick<ContainerFacts, 'health'> {
    const { Id, State } = inspection
    const { Health: health, StartedAt: startedAt } = State
    const output = (health?.Log?.at(-1)?.Output ?? '').slice(0, outputMax)
    // With or without a check, a paused container cannot serve. But it has not failed either.
    if (State.Status === 'paused') return { health: { status: 'starting', output } }
    if (State.Status !== 'running' || health === undefined || health.Status === 'none') return {}
    const earlier = this.#results.get(Id)
    const status = decide(
      inspection,
      earlier?.startedAt === startedAt ? earlier.status : 'starting',
    )
    setNewest(this.#results, Id, { status, startedAt }, containersMax)
    return { health: { status, output } }
  }
}

function decide({ State, Config }: Inspection, earlier: Status): Status {
  const { Status: shown, FailingStreak: streak = 0, Log: log } = State.Health ?? {}
  const startedMs = Date.parse(State.StartedAt)
  // The log also has the checks of earlier runs.
  const checks = (log ?? []).filter(({ Start }) => Date.parse(Start) >= startedMs)
  const last = checks.at(-1)
  if (shown === 'healthy' || last?.ExitCode === 0) return 'healthy'

  // After a pause, the engine counts the failures of the start period too.
  const startPeriodMs = (Config.Healthcheck?.StartPeriod ?? 0) / 1e6
  const isInStartPeriod = last !== undefined && Date.parse(last.Start) < startedMs + startPeriodMs
  const hasPassed = checks.some(({ ExitCode }) => ExitCode === 0)
  if (earlier === 'starting' && isInStartPeriod && !hasPassed) return 'starting'

  const retries = Config.Healthcheck?.Retries || defaults.retries
  if (shown === 'unhealthy' && streak >= retries) return 'unhealthy'
  // After its restart, the engine begins another start period, in which it counts no failures.
  const failures = checks.length - 1 - checks.findLastIndex(({ ExitCode }) => ExitCode === 0)
  return earlier === 'healthy' && failures >= Math.min(retries, logLengthMax) ? 'starting' : earlier
}

/**
 * Before Docker 23, the containers that outlive a dockerd are never checked again, and keep their last status
 * (moby/moby#41871). The engine resumes a container's checks at the end of a pause, so this class causes a short one.
 */
export class StalledHealthChecks {
  readonly #connection: DockerConnection
  readonly #pausing = new Set<string>()

  constructor(connection: DockerConnection) {
    this.#connection = connection
  }

  static occurIn(engineVersion: string): boolean {
    return Number.parseInt(engineVersion, 10) < 23
  }

  /** Shows a container as running during a pause that `resume` has caused. */
  hidePause(inspection: Inspection): Inspection {
    const { Id, State } = inspection
    if (State.Status !== 'paused' || !this.#pausing.has(Id)) return inspection
    return { ...inspection, State: { ...State, Status: 'running' } }
  }

  /**
   * Call this after connecting to the engine. Resolves when a new check was seen for each running container with the
   * label (`NAME=VALUE`), or when `signal` aborts. Never rejects.
   */
  async resume(label: string, signal: AbortSignal): Promise<void> {
    const filters = { label: [label], health: ['starting', 'healthy', 'unhealthy'] }
    let rows: readonly Docker.ContainerInfo[] | undefined
    while (rows === undefined && (await sleep(delayMs, signal))) {
      rows = await this.#connection
        .read((docker, abortSignal) => docker.listContainers({ filters, abortSignal }))
        .catch(() => undefined)
    }
    await Promise.all((rows ?? []).map(({ Id }, at) => this.#resumeOne(Id, at * staggerMs, signal)))
  }

  async #resumeOne(id: string, firstWaitMs: number, signal: AbortSignal): Promise<void> {
    let firstSeen: string | undefined
    let waitMs = firstWaitMs
    while (await sleep(waitMs, signal)) {
      try {
        const { State, Config } = await this.#connection.read((docker, abortSignal) =>
          docker.getContainer(id).inspect({ abortSignal }),
        )
        const lastCheck = State.Health?.Log?.at(-1)?.End ?? 'none'
        if (State.Status !== 'running' || lastCheck !== (firstSeen ?? lastCheck)) return
        if (firstSeen !== undefined) await this.#pauseBriefly(id, signal)
        firstSeen = lastCheck
        const { Interval, Timeout } = Config.Healthcheck ?? {}
        waitMs =
          ((Interval || defaults.intervalNs) + (Timeout || defaults.timeoutNs)) / 1e6 + delayMs
      } catch (error) {
        if (isNotFoundError(error)) return
        waitMs = delayMs
      }
    }
  }

  /**
   * Uses `docker commit`, which pauses the container before it refuses an unknown instruction. That takes about 30 ms.
   * With `pause` and `unpause`, the container would stay paused if this process ended between the two.
   */
  async #pauseBriefly(id: string, signal: AbortSignal): Promise<void> {
    this.#pausing.add(id)
    try {
      await this.#connection.change((docker, abortSignal) =>
        docker.getContainer(id).commit({ pause: true, changes: 'NOTHING', abortSignal }),
      )
    } catch (error) {
      if (statusOf(error) === undefined) throw error
    } finally {
      // containerd reports the pause late, and the engine then shows it once more.
      await sleep(delayMs, signal)
      this.#pausing.delete(id)
    }
  }
}

/** Resolves with false if `signal` aborts. Node's timers accept 24 days at most. */
const sleep = (ms: number, signal: AbortSignal): Promise<boolean> =>
  setTimeout(Math.min(ms, 2 ** 31 - 1), true, { signal }).catch(() => false)
