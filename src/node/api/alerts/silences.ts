/** Adds, lists and ends silences. The leader counts them down and deletes them: see `core/alerts/silences.ts`. */
import * as Type from 'typebox'
import { authorText } from '../../../base/author.ts'
import { toHex } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { shortIdDigits } from '../../../base/ids.ts'
import { isProjectName } from '../../../base/units/projects.ts'
import { quorumLost } from '../../../core/alerts/cluster-rules.ts'
import { rules } from '../../../core/alerts/rules.ts'
import {
  projects,
  silences,
  alerts,
  jobs,
  services,
  units,
} from '../../../core/records/keyspace.ts'
import type { SilenceRecord } from '../../../core/records/schemas/alert.ts'
import { parseUnitName, withServiceSuffix } from '../../../core/units/names.ts'
import { noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords, type KeyRange, lastPartOf, listAll } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  readRecord,
  unchanged,
  timeSlicedReader,
} from '../../cluster-state/record-access.ts'
import type { Consistency } from '../../replica/store-access.ts'
import type { ApiContext } from '../context.ts'
import { findMachine } from '../machines/find-machine.ts'
import { type Route, route } from '../route.ts'
import { type SilenceRow, silenceRowSchema, silencesResponseSchema } from './response-schemas.ts'
import { badRequest } from '../errors.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { templateOfJob } from '../../../base/units/jobs.ts'

/** The leader compares each problem with the silences. Those of drains do not count: a machine has at most one. */
const silencesMax = 100
/** A forgotten silence must not hide problems for ever. */
const durationDaysMax = 30

const matcher = (description: string) =>
  Type.Optional(Type.String({ minLength: 1, maxLength: 256, description }))

const newSilenceSchema = Type.Object({
  rule: matcher('The name of a rule, such as `JangadaMachineLost`.'),
  machine: matcher('The name or the id of a machine.'),
  project: matcher('The name of a Compose project.'),
  unit: matcher('The name of a unit, or of a template for all of its instances.'),
  durationMs: Type.Integer({ description: `From one second to ${durationDaysMax} days.` }),
  reason: Type.String({ maxLength: 256, pattern: '\\S' }),
})
type NewSilence = Type.Static<typeof newSilenceSchema>

/** Limited tokens are refused: a silence also hides alerts from the operators of the whole cluster. */
export const silenceRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/silences',
    access: 'read',
    schema: {
      operationId: 'listSilences',
      summary: 'Lists the silences of alerts',
      responses: { 200: silencesResponseSchema },
    },
    handler: async () => {
      const rows = (await listActive(context, 'local')).map(({ value }) => silenceRow(value))
      return { silences: rows.toSorted((a, b) => a.leftMs - b.leftMs) }
    },
  }),
  route({
    method: 'POST',
    url: '/v1/silences',
    access: 'deploy',
    schema: {
      operationId: 'addSilence',
      summary: 'Silences the alerts that match all given matchers',
      body: newSilenceSchema,
      responses: { 200: silenceRowSchema },
    },
    handler: ({ body }) => addSilence(context, body),
  }),
  route({
    method: 'DELETE',
    url: '/v1/silences/:id',
    access: 'deploy',
    schema: {
      operationId: 'deleteSilence',
      summary: 'Ends a silence',
      responses: { 200: silenceRowSchema },
    },
    handler: ({ params: { id } }) => endSilence(context, id),
  }),
]

const listActive = async ({ store }: ApiContext, consistency: Consistency) =>
  (await listRecords(store, silences, consistency)).filter(({ value }) => value.leftMs > 0)

function silenceRow(silence: SilenceRecord): SilenceRow {
  const { id, rule, machine, project, unit, reason, author, createdMs, leftMs } = silence
  const all = Object.entries({ rule, machine: machine?.name, project, unit })
  const matchers = Object.fromEntries(all.flatMap(([key, value]) => (value ? [[key, value]] : [])))
  return { id, matchers, reason, by: author ? authorText(author) : 'drain', createdMs, leftMs }
}

/** The writes that store a silence, with the event that says who has done so. */
function writesOf(context: ApiContext, silence: SilenceRecord) {
  const value = silenceRow(silence)
  const { id, reason, leftMs } = silence
  const matchers = Object.entries(value.matchers).map((pair) => pair.join('='))
  const change = leftMs === 0 ? 'was removed' : `was added for ${Math.ceil(leftMs / 60_000)} min`
  const event = putEvent(context, {
    kind: leftMs === 0 ? 'alert.unsilenced' : 'alert.silenced',
    severity: 'info',
    message: `the silence ${id.slice(0, shortIdDigits)} of ${matchers.join(' ')} ${change} (${reason})`,
    machine: silence.machine?.id ?? '',
  })
  return { value, then: [silences.put(silence, id), event] }
}

function requireValid({ rule, machine, project, unit, durationMs }: NewSilence): void {
  if ((rule ?? machine ?? project ?? unit) === undefined)
    throw badRequest(
      'the silence would match all alerts',
      'name a rule, a machine, a project or a unit',
    )
  if (durationMs < 1000 || durationMs > durationDaysMax * 86_400_000)
    throw badRequest('the duration is out of range', `use from 1s to ${durationDaysMax}d`)
  if (unit !== undefined && !parseUnitName(withServiceSuffix(unit)).ok)
    throw badRequest(`"${unit}" is not the name of a unit`, 'jangada units')
  const names = rules.map(({ name }) => name)
  if (rule === undefined || names.includes(rule)) return
  const message =
    rule === quorumLost.name ? `${rule} cannot be silenced` : `there is no rule ${rule}`
  throw badRequest(message, `use one of ${names.join(', ')}`)
}

/** Throws JGD_UNIT_UNKNOWN unless an alert can be about `unit`. An alert may outlast its unit. */
async function requireKnownUnit(context: ApiContext, unit: string): Promise<void> {
  const store = timeSlicedReader(context)
  const keysOf = async ({ range }: { readonly range: KeyRange }): Promise<string[]> => {
    const { items } = await listAll(store, range, 'linearizable', { keysOnly: true })
    return items.map(({ key }) => lastPartOf(key))
  }
  const names = [
    ...(await keysOf(units)).flatMap((name) => [name, serviceOf(name)]),
    ...(await keysOf(services)),
    ...(await keysOf(jobs)).map(templateOfJob),
    ...(await listRecords(store, alerts, 'local')).map(({ value }) => value.unit),
  ]
  if (names.includes(unit)) return
  throw new JangadaError('JGD_UNIT_UNKNOWN', `unit ${unit} does not exist`, {
    hint: 'to list the names: jangada ps --all',
  })
}

async function addSilence(context: ApiContext, request: NewSilence): Promise<SilenceRow> {
  const { store, clock, entropy } = context
  const { rule, project, unit, reason, durationMs } = request
  requireValid(request)
  if (project && !(isProjectName(project) && (await readRecord(store, projects, project)))) {
    const hint = 'jangada compose ls'
    throw new JangadaError('JGD_NOT_FOUND', `there is no project ${project}`, { hint })
  }
  if (unit !== undefined) await requireKnownUnit(context, withServiceSuffix(unit))
  const machine =
    request.machine && findMachine(await readCluster(store, 'local', noUnits), request.machine)
  const author = context.author?.()
  const silence: SilenceRecord = {
    v: 1,
    id: toHex(entropy.bytes(16)),
    reason,
    createdMs: clock.wallMs(),
    leftMs: durationMs,
    ...(rule && { rule }),
    ...(machine && { machine: { id: machine.id, name: machine.name } }),
    ...(project && { project }),
    ...(unit && { unit: withServiceSuffix(unit) }),
    ...(author && { author }),
  }
  return commitAndAwaitApplied(store, async () => {
    const all = await listActive(context, 'linearizable')
    if (all.filter(({ value }) => value.drain === undefined).length < silencesMax)
      return { compare: [], ...writesOf(context, silence) }
    throw new JangadaError('JGD_TOO_MANY', `a cluster can have at most ${silencesMax} silences`, {
      hint: 'remove one: jangada alert silence rm ID',
    })
  })
}

const endSilence = (context: ApiContext, id: string): Promise<SilenceRow> =>
  commitAndAwaitApplied(context.store, async () => {
    const all = id.length < shortIdDigits ? [] : await listActive(context, 'linearizable')
    const [found, other] = all.filter(({ value }) => value.id.startsWith(id))
    if (found === undefined || other !== undefined) {
      throw new JangadaError('JGD_NOT_FOUND', `no single silence has the id ${id}`, {
        hint: 'it may have ended: jangada alert silences --full',
      })
    }
    const compare = [unchanged(found.key, found)]
    return { compare, ...writesOf(context, { ...found.value, leftMs: 0 }) }
  })
