/** Sets, lists, previews and removes autoscalers. */
import * as Type from 'typebox'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { UsageGoal } from '../../../core/autoscale/formula.ts'
import { firstRound, replay } from '../../../core/autoscale/replay.ts'
import { type AutoscalerRecord, autoscalersMax } from '../../../core/records/schemas/autoscale.ts'
import { autoscalers } from '../../../core/records/keyspace.ts'
import { coversInstances, limitsText } from '../../../core/trust/token-limits.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { readCa } from '../../enrol/ca.ts'
import { urlRowName, urlValueAt } from '../../metrics/url-values.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Permissions, storablePermissions } from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { requireName } from '../../workloads/units/decisions.ts'
import {
  type AutoscalerDryRun,
  autoscalerNameSchema,
  type AutoscalersResponse,
  autoscalersResponseSchema,
  type AutoscalerSettings,
  dryRunSchema,
  settingsSchema,
} from './response-schemas.ts'
import { urlReading } from '../../leader/autoscalers/loop.ts'
import { sealUrl } from '../../leader/autoscalers/sealed-url.ts'
import {
  readScaleTarget,
  requireHostName,
  requireProjectAccess,
  usageGoals,
} from '../../workloads/scale-target.ts'

/** The default wait before scaling down. Kubernetes has the same default. */
const defaultDownWindowMs = 300_000
const dryRunRangeMs = 3_600_000
const seriesOf = { cpu: 'cpuCores', memory: 'memoryBytes' } as const

export const autoscalerRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/autoscalers',
    access: 'read',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listAutoscalers',
      summary: 'Lists the autoscalers, each with its last decision',
      querystring: Type.Object({
        name: Type.Optional(Type.String({ description: 'Only this autoscaler.' })),
      }),
      responses: { 200: autoscalersResponseSchema },
    },
    handler: ({ query, caller }) => listAutoscalers(context, permissionsOf(caller), query.name),
  }),
  route({
    method: 'POST',
    url: '/v1/autoscalers/:name/dry-run',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'previewAutoscaler',
      summary: 'Shows what an autoscaler would have done in the last hour, and changes nothing',
      description:
        'A URL has a history only if an autoscaler has read it in that hour. The leader also reads its current value.',
      body: settingsSchema,
      responses: { 200: dryRunSchema },
    },
    handler: ({ params, body, caller }) =>
      dryRun(context, permissionsOf(caller), params.name, body),
  }),
  ...writeRoutes(context),
]

const writeRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'PUT',
    url: '/v1/autoscalers/:name',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'setAutoscaler',
      summary: 'Creates an autoscaler, or replaces all its settings',
      description:
        'The name is a template name, or `PROJECT-SERVICE@.service` for a Compose ' +
        'service. The autoscaler acts with the permissions of the caller.',
      body: settingsSchema,
      responses: { 200: autoscalerNameSchema },
    },
    handler: async ({ params: { name }, body, caller }) => {
      await commitAndAwaitApplied(context.store, () =>
        decideSet(context, permissionsOf(caller), name, body),
      )
      return { name }
    },
  }),
  route({
    method: 'DELETE',
    url: '/v1/autoscalers/:name',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'deleteAutoscaler',
      summary: 'Removes an autoscaler, and keeps its instances',
      responses: { 200: autoscalerNameSchema },
    },
    handler: async ({ params: { name }, caller }) => {
      requireTemplate(permissionsOf(caller), name)
      await commitAndAwaitApplied(context.store, () =>
        decideRemoval(context, permissionsOf(caller), name),
      )
      return { name }
    },
  }),
]

/** Throws unless `name` has the form `NAME@.service`, and the caller has access to all its instances. */
function requireTemplate({ limits }: Permissions, name: string): void {
  if (requireName(name).kind !== 'template' || !name.endsWith('.service')) {
    throw badRequest(
      `${name} is not the template of a service`,
      'use a name such as web@.service, or PROJECT-SERVICE@.service for a service of a project',
    )
  }
  if (limits === undefined || coversInstances(limits, name)) return
  throw new JangadaError('JGD_FORBIDDEN', `you have no access to all instances of ${name}`, {
    hint: `your access is limited to ${limitsText(limits)}`,
  })
}

/** The errors never quote the URL, because it may contain a credential. */
function requireValid(
  permissions: Permissions,
  { min, max, cpu, memory, requests, url }: AutoscalerSettings,
): void {
  const hasUsageMetric = (cpu ?? memory ?? requests) !== undefined
  if (!hasUsageMetric && url === undefined) {
    throw badRequest('an autoscaler needs a metric', 'give --cpu, --memory, --requests or --url')
  }
  if (min > max) throw badRequest(`the minimum ${min} is above the maximum ${max}`)
  if (min === 0 && hasUsageMetric) {
    throw badRequest('CPU, memory and requests cannot be measured without instances', 'use --min 1')
  }
  if (url === undefined) return
  // The leader requests the URL from its own network, which the caller might not be able to reach. So only a privileged
  // caller without limits is allowed to set a URL: such a caller could run a unit on the network of the leader's
  // machine anyway.
  if (!permissions.isPrivileged || permissions.limits !== undefined) {
    const message =
      "you may not use a URL, because the leader requests it from its own machine's network"
    throw new JangadaError('JGD_FORBIDDEN', message, {
      hint: 'use a privileged token without limits: jangada token add --scope deploy --privileged',
    })
  }
  const { protocol, hostname = '' } = URL.parse(url.address) ?? {}
  if ((protocol !== 'https:' && protocol !== 'http:') || hostname.length > 255) {
    throw badRequest('the URL is not valid', 'it must begin with https:// or http://')
  }
}

/** The checks that setting and previewing share. */
async function check(
  context: ApiContext,
  permissions: Permissions,
  name: string,
  settings: AutoscalerSettings,
) {
  requireTemplate(permissions, name)
  requireValid(permissions, settings)
  // This linearizable read brings the local copy up to date, in case the target was just submitted via another node.
  const all = await listRecords(context.store, autoscalers, 'linearizable')
  const target = await readScaleTarget(context, name)
  await target.requireMayScale(permissions)
  const { min, max, downWindowMs = defaultDownWindowMs } = settings
  if (settings.requests !== undefined) requireHostName(name, target)
  const goals = usageGoals({ ...settings, name }, target.needs)
  return { all, target, goals, rules: { min, max, downWindowMs } }
}

async function decideSet(
  context: ApiContext,
  permissions: Permissions,
  name: string,
  settings: AutoscalerSettings,
): Promise<Decision<undefined>> {
  const { all, rules } = await check(context, permissions, name, settings)
  const found = all.find(({ value }) => value.name === name)
  if (found === undefined && all.length >= autoscalersMax) {
    const message = `a cluster can have at most ${autoscalersMax} autoscalers`
    throw new JangadaError('JGD_TOO_MANY', message, {
      hint: 'remove one: jangada service autoscale rm',
    })
  }
  const { cpu, memory, requests, url } = settings
  const ca = await readCa(context.store)
  const record: AutoscalerRecord = {
    v: 1,
    name,
    ...rules,
    ...(cpu && { cpu: { value: cpu.value, unit: cpu.unit } }),
    ...(memory && { memory: { value: memory.value, unit: memory.unit } }),
    ...(requests !== undefined && { requests }),
    ...(url && {
      url: {
        origin: new URL(url.address).origin,
        perInstance: url.perInstance,
        ...(url.field !== undefined && { field: url.field }),
      },
      sealed: await sealUrl(context.crypto, ca.value.certificatePem, { ...url, name }),
    }),
    permissions: storablePermissions(permissions),
    changedMs: context.clock.wallMs(),
  }
  const message = `the autoscaler of ${name} was set to between ${rules.min} and ${rules.max} instances`
  return {
    value: undefined,
    compare: [unchanged(ca.key, ca), unchanged(autoscalers.key(name), found)],
    then: [
      autoscalers.put(record, name),
      putEvent(context, { kind: 'autoscaler.set', severity: 'info', message, unit: name }),
    ],
  }
}

async function decideRemoval(
  context: ApiContext,
  permissions: Permissions,
  name: string,
): Promise<Decision<undefined>> {
  const found = await readRecord(context.store, autoscalers, name)
  if (found === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', `${name} has no autoscaler`, {
      hint: '"jangada service autoscale ls" lists them',
    })
  }
  await requireProjectAccess(context, permissions, name)
  const message = `the autoscaler of ${name} was removed`
  return {
    value: undefined,
    compare: [unchanged(found.key, found)],
    then: [
      { kind: 'delete', key: found.key },
      putEvent(context, { kind: 'autoscaler.removed', severity: 'info', message, unit: name }),
    ],
  }
}

async function listAutoscalers(
  context: ApiContext,
  { limits = {} }: Permissions,
  onlyName: string | undefined,
): Promise<AutoscalersResponse> {
  const visible = (await listRecords(context.store, autoscalers, 'local'))
    .map(({ value }) => value)
    .filter(({ name }) => (onlyName ?? name) === name && coversInstances(limits, name))
  if (visible.length === 0) return { autoscalers: [] }
  const rounds = await context.autoscalers.lastRounds().catch((error: unknown) => {
    if (isJangadaError(error)) return []
    throw error
  })
  return {
    autoscalers: visible.map(
      ({ name, min, max, downWindowMs, cpu, memory, requests, url, changedMs }) => ({
        name,
        min,
        max,
        downWindowMs,
        changedMs,
        ...(cpu && { cpu }),
        ...(memory && { memory }),
        ...(requests !== undefined && { requests }),
        ...(url && { url }),
        lastRound: rounds.find((each) => each.name === name)?.round ?? null,
      }),
    ),
  }
}

async function dryRun(
  context: ApiContext,
  permissions: Permissions,
  name: string,
  settings: AutoscalerSettings,
): Promise<AutoscalerDryRun> {
  const { target, goals, rules } = await check(context, permissions, name, settings)
  const instances = target.instances.length
  const { url } = settings
  const historyOf = (row: string) =>
    context.metricsHistory.read({ scope: { kind: 'unit', name: row }, rangeMs: dryRunRangeMs })
  const { startMs, stepMs, series } = await historyOf(name)
  const withTotals = (goal: UsageGoal) => ({ goal, totals: series[seriesOf[goal.metric]] ?? [] })
  const urlHistory = url && (await historyOf(urlRowName(context.crypto, url)))
  // The two histories may begin at different steps, so the URL's values are looked up by time.
  const times = (series[seriesOf.cpu] ?? []).map((_, step) => startMs + step * stepMs)
  const totals = urlHistory ? times.map((atMs) => urlValueAt(urlHistory, atMs)) : []
  const requests =
    settings.requests === undefined
      ? undefined
      : { target: settings.requests, totals: await requestRatesAt(context, name, times) }
  const usage = { startMs, stepMs, metrics: goals.map(withTotals), requests }
  const reading = url
    ? urlReading(await context.autoscalers.readUrl(url), url.perInstance, instances)
    : null
  const now = { count: instances, url: reading, bounds: target.bounds }
  return {
    instances,
    replay: replay(rules, usage, url && { target: url.perInstance, totals }) ?? null,
    url: reading,
    urlHistoryStartMs: times[totals.findIndex((total) => total !== null)] ?? null,
    firstRound: target.whyPaused === undefined ? firstRound(rules, usage, now) : null,
  }
}

async function requestRatesAt(
  { metricsHistory }: ApiContext,
  service: string,
  timesMs: readonly number[],
) {
  const query = { scope: { kind: 'service', service }, rangeMs: dryRunRangeMs } as const
  const { startMs, stepMs, series } = await metricsHistory.read(query)
  return timesMs.map(
    (atMs) => series['requestsPerSecond']?.[Math.floor((atMs - startMs) / stepMs)] ?? null,
  )
}
