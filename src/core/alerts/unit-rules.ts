/** The alert rules about units. Their texts never quote a unit's state message, which may contain the unit's output. */
import type { CrashRecord, UnitStateRecord } from '../records/schemas/unit.ts'
import type { Problem, AlertRule } from './rule.ts'

/**
 * A unit in a crash loop runs intermittently, so it counts as failing for this long after each restart. This time is
 * shorter than `forMs`, so a single restart causes no alert.
 */
const recentMs = 60_000
/**
 * The longest backoff delay of a crash loop. An `untilMs` further in the future was written by a leader whose clock was
 * ahead.
 */
const pauseMsMax = 300_000

/** False if the state cannot count as failing, regardless of the current time. */
export const mayBeFailing = (state: UnitStateRecord): boolean =>
  state.restarts > 0 || faultOf(state) !== undefined

/** Describes the fault as the rest of a sentence that begins with the unit's name. */
function faultOf(state: UnitStateRecord): string | undefined {
  if (state.active === 'failed') return 'has failed, and does not start again'
  if (state.load !== 'loaded') return 'has a file that cannot be used'
  if (state.sub === 'image-pull-backoff' || state.crashLoop === 'image' || state.isUpdateBlocked)
    return 'cannot get its image'
  if (state.crashLoop === 'run') return restartsText
  return state.health === 'unhealthy' ? 'fails its health check' : undefined
}

const restartsText = 'starts and ends again and again'

export const unitFailing: AlertRule = {
  name: 'JangadaUnitFailing',
  severity: 'warning',
  forMs: 120_000,
  plural: 'units are failing',
  command: 'jangada units',
  *problems({ crashes, unitStates, wallMs, commonWallMs }) {
    for (const crash of crashes) yield crashProblem(crash, wallMs)
    for (const state of unitStates) {
      const hasRestarted = state.restarts > 0 && Math.abs(commonWallMs - state.sinceMs) < recentMs
      const fault = faultOf(state) ?? (hasRestarted ? restartsText : undefined)
      yield fault === undefined
        ? undefined
        : {
            ...failure(state.unit, `${fault} (on ${state.machineName})`),
            isOutdated: state.isMachineLost,
          }
    }
  },
}

function crashProblem(
  { unit, startLimitHit, untilMs }: CrashRecord,
  wallMs: number,
): Problem | undefined {
  if (startLimitHit)
    return failure(unit, `has failed on every try, and waits for "jangada start ${unit}"`)
  const isRecent = wallMs - untilMs < recentMs && untilMs - wallMs <= pauseMsMax
  return isRecent ? failure(unit, 'fails repeatedly, and is tried again after a pause') : undefined
}

/**
 * The alert has no machine label. A failing unit moves, and Alertmanager would treat a changed label as a new alert.
 */
const failure = (unit: string, fault: string): Problem => ({
  subject: unit,
  unit,
  summary: `${unit} is failing`,
  description: `${unit} ${fault}. Next: run "jangada status ${unit}" and "jangada logs ${unit}"`,
})

export const unitNotPlaced: AlertRule = {
  name: 'JangadaUnitNotPlaced',
  severity: 'warning',
  forMs: 60_000,
  plural: 'units are not placed',
  command: 'jangada units',
  *problems({ unplacedUnits }) {
    for (const { unit, reason } of unplacedUnits) {
      const description = `${unit} should run, but ${reason}. Next: jangada why ${unit}`
      yield { subject: unit, unit, summary: `${unit} is not placed`, description }
    }
  },
}
