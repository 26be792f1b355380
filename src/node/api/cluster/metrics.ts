/**
 * Serves the history of the main metrics. Also serves the current metrics of any machine to a scraper that has a token.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { figureNames, figuresOf, type RequestSubject } from '../../../base/network/requests.ts'
import { clusterSeries, historyMs, usageSeries } from '../../../core/metrics/series.ts'
import { routesIn } from '../../../core/proxy/host-records.ts'
import { ownerNameOf } from '../../../core/proxy/names.ts'
import { hosts, machines } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import {
  coversHostOwner,
  coversInstances,
  coversMachine,
  limitsText,
  type TokenLimits,
} from '../../../core/trust/token-limits.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import { metricsContentType } from '../../../ports/metrics.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import type { HistoryScope } from '../../metrics/messages.ts'
import type { ApiContext } from '../context.ts'
import { list, map, namedSchema, number, oneOf, string, time } from '../fields.ts'
import { findMachine } from '../machines/find-machine.ts'
import { nullable, plainText } from '../responses.ts'
import { requireAccess, type Permissions } from '../../workloads/permissions.ts'
import { permissionsOf, type Caller, type Route, route } from '../route.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { readUnit } from '../../cluster-state/units.ts'

type UsageScope = Exclude<HistoryScope, RequestSubject>

const historyQuery = Type.Object({
  rangeSeconds: Type.Integer({
    minimum: 1,
    maximum: historyMs / 1000,
    default: 3600,
    description: 'How far the series reach back.',
  }),
})

const historyResponseSchema = namedSchema(
  'MetricsHistoryResponse',
  'Time series, all with the same number of points.',
  {
    startMs: time(
      'The time of the first point. It is later than requested if the history is shorter than the range.',
    ),
    stepMs: number('The time between two points. A point is the mean of its step.'),
    series: map(
      list(nullable(number())),
      `The points by name, with null where nothing was measured: ${usageSeries.join(', ')}. ` +
        `The cluster also has ${clusterSeries.slice(usageSeries.length).join(', ')}. ` +
        `A history of requests has only ${figureNames.join(', ')}, and unmeasuredProxies, whose requests those may lack.`,
    ),
  },
)

const loadsResponseSchema = namedSchema(
  'MachineLoadsResponse',
  'The latest usage of the machines.',
  {
    atMs: nullable(time('When the values were recorded; null without recent values.')),
    machines: list(
      namedSchema('MachineLoad', 'The usage of one machine.', {
        machine: string('The id of the machine.'),
        cpuCores: number('The number of CPU cores in use.'),
        memoryBytes: number('The memory in use, without caches.'),
      }),
      'The ready machines that have reported.',
    ),
  },
)

const requestsResponseSchema = namedSchema('RequestsResponse', 'The requests of the last minute.', {
  requests: list(
    namedSchema('RequestsRow', 'The mean rates of a host name or a service.', {
      kind: oneOf(['host', 'service'], "A host name also counts the proxy's own responses."),
      name: string('The host name or the service.'),
      requestsPerSecond: number('All responses.'),
      status2xxPerSecond: number('Successes.'),
      status3xxPerSecond: number('Redirects.'),
      status4xxPerSecond: number('Client errors.'),
      status5xxPerSecond: number('Server errors.'),
      latencyP50Ms: nullable(number('An estimate of the median; null without requests.')),
      latencyP95Ms: nullable(number('The same for the 95th percentile.')),
    }),
    'Empty without a leader, or if no proxy has been measured.',
  ),
})

export const metricsRoutes = (context: ApiContext): Route[] => [
  ...historyRoutes(context),
  ...requestRoutes(context),
  requestRatesRoute(context),
  route({
    method: 'GET',
    url: '/v1/metrics/loads',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listMachineLoads',
      summary: 'The latest CPU and memory usage of every ready machine',
      responses: { 200: loadsResponseSchema },
    },
    handler: async ({ caller }) => {
      const permissions = permissionsOf(caller)
      const loads = await context.metricsHistory.machineLoads()
      if (permissions.limits === undefined) return loads
      const visible = await visibleMachines(context, permissions)
      return { ...loads, machines: loads.machines.filter(({ machine }) => visible.has(machine)) }
    },
  }),
  route({
    method: 'GET',
    url: '/v1/machines/:machine/metrics',
    access: 'monitor',
    schema: {
      operationId: 'getMachineMetrics',
      summary:
        'All metrics of a machine, including those that the setting `status` hides on /metrics',
      responses: { 200: plainText("The metrics in Prometheus' text format.") },
    },
    handler: async ({ params, caller }, reply) => {
      const machine = await findVisibleMachine(context, caller, params.machine)
      const text = await context.machineMetrics(machine)
      reply.type(metricsContentType)
      return text
    },
  }),
]

function historyRoutes(context: ApiContext): Route[] {
  const shared = { method: 'GET', access: 'monitor' } as const
  const schema = { querystring: historyQuery, responses: { 200: historyResponseSchema } }
  const read = async (caller: Caller, scope: UsageScope, rangeSeconds: number) => {
    await requireMayReadHistory(context, permissionsOf(caller), scope)
    return context.metricsHistory.read({ scope, rangeMs: rangeSeconds * 1000 })
  }
  return [
    route({
      ...shared,
      url: '/v1/metrics/history',
      schema: {
        ...schema,
        operationId: 'getClusterHistory',
        summary: 'The history of the main cluster metrics, for up to one day',
      },
      handler: ({ query, caller }) => read(caller, { kind: 'cluster' }, query.rangeSeconds),
    }),
    route({
      ...shared,
      url: '/v1/machines/:machine/metrics/history',
      allowsLimitedTokens: true,
      schema: {
        ...schema,
        operationId: 'getMachineHistory',
        summary: 'The usage history of a machine, for up to one day',
      },
      handler: async ({ params, query, caller }) => {
        const { id } = await findVisibleMachine(context, caller, params.machine)
        return read(caller, { kind: 'machine', id }, query.rangeSeconds)
      },
    }),
    route({
      ...shared,
      url: '/v1/units/:name/metrics/history',
      allowsLimitedTokens: true,
      schema: {
        ...schema,
        operationId: 'getUnitHistory',
        summary: "The usage history of a unit or of a template's instances, for up to one day",
        description:
          'A destroyed unit keeps its history. For an unknown name, all points are null.',
      },
      handler: ({ params, query, caller }) =>
        read(caller, unitScope(params.name), query.rangeSeconds),
    }),
  ]
}

function requestRoutes(context: ApiContext): Route[] {
  const shared = { method: 'GET', access: 'read', allowsLimitedTokens: true } as const
  const schema = { querystring: historyQuery, responses: { 200: historyResponseSchema } }
  const read = (scope: RequestSubject, rangeSeconds: number) =>
    context.metricsHistory.read({ scope, rangeMs: rangeSeconds * 1000 })
  return [
    route({
      ...shared,
      url: '/v1/hosts/:host/requests/history',
      schema: {
        ...schema,
        operationId: 'getHostRequests',
        summary: 'The requests for a host name since it has its owner, for up to one day',
      },
      handler: async ({ params, query, caller }) =>
        read(await findHost(context, permissionsOf(caller), params.host), query.rangeSeconds),
    }),
    route({
      ...shared,
      url: '/v1/services/:name/requests/history',
      schema: {
        ...schema,
        operationId: 'getServiceRequests',
        summary: 'The requests that the proxies have passed to a service, for up to one day',
      },
      handler: async ({ params: { name }, query, caller }) => {
        await requireMayReadHistory(context, permissionsOf(caller), unitScope(name))
        return read({ kind: 'service', service: name }, query.rangeSeconds)
      },
    }),
  ]
}

const requestRatesRoute = (context: ApiContext): Route =>
  route({
    method: 'GET',
    url: '/v1/requests',
    access: 'read',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listRequests',
      summary: 'The rate, status classes and latency of each host name and its services',
      responses: { 200: requestsResponseSchema },
    },
    handler: async ({ caller }) => {
      const subjects = await visibleSubjects(context, permissionsOf(caller))
      const all = await context.metricsHistory.requestRates(subjects)
      const requests = subjects.flatMap((subject, at) => {
        const rates = all[at]
        const name = subject.kind === 'host' ? subject.host : subject.service
        return rates ? { kind: subject.kind, name, ...figuresOf(rates) } : []
      })
      return { requests }
    },
  })

/** Host names come first. */
async function visibleSubjects(
  context: ApiContext,
  { limits }: Permissions,
): Promise<readonly RequestSubject[]> {
  const records = (await listRecords(timeSlicedReader(context), hosts, 'local')).map(
    ({ value }) => value,
  )
  const services = new Set(
    records
      .flatMap(routesIn)
      .filter(({ redirect }) => redirect === undefined)
      .map(({ service }) => service),
  )
  const subjects: RequestSubject[] = []
  for (const record of records)
    if (coversHostOwner(limits, record))
      subjects.push({ kind: 'host', owner: ownerNameOf(record), host: record.host })
  for (const service of services)
    if (coversInstances(limits ?? {}, service)) subjects.push({ kind: 'service', service })
  return subjects
}

/** To a limited caller, the name of another owner does not exist. */
async function findHost(
  context: ApiContext,
  permissions: Permissions,
  host: string,
): Promise<RequestSubject> {
  const visible = await visibleSubjects(context, permissions)
  const found = visible.find((each) => each.kind === 'host' && each.host === host)
  if (found !== undefined) return found
  throw new JangadaError('JGD_NOT_FOUND', 'no service has this host name', {
    hint: '"jangada hosts" lists them',
  })
}

function unitScope(name: string): UsageScope {
  const parsed = parseUnitName(name)
  if (parsed.ok) return { kind: 'unit', name }
  throw new JangadaError('JGD_BAD_REQUEST', `the name of the unit is not valid: ${parsed.reason}`)
}

async function findVisibleMachine(
  context: ApiContext,
  caller: Caller,
  idOrName: string,
): Promise<MachineRecord> {
  const permissions = permissionsOf(caller)
  const isId = /^[0-9a-f]{32}$/.test(idOrName)
  const record = isId ? await readLocalRecord(context.store, machines, idOrName) : undefined
  // With a full id, there is no need to read the records of all machines.
  const visible =
    record !== undefined && coversMachine(permissions.limits ?? {}, record.value.metadata)
      ? new Map([[idOrName, record.value]])
      : await visibleMachines(context, permissions)
  return findMachine({ machines: visible }, idOrName)
}

/** Keyed by id. */
async function visibleMachines(
  context: ApiContext,
  { limits = {} }: Permissions,
): Promise<ReadonlyMap<string, MachineRecord>> {
  const all = await listRecords(timeSlicedReader(context), machines, 'local')
  const visible = all.filter(({ value }) => coversMachine(limits, value.metadata))
  return new Map(visible.map(({ value }) => [value.id, value]))
}

/** Throws JGD_FORBIDDEN when the history of `scope` includes units or machines that `permissions` do not cover. */
export async function requireMayReadHistory(
  { store }: Pick<ApiContext, 'store'>,
  permissions: Permissions,
  scope: UsageScope,
): Promise<void> {
  const { limits } = permissions
  if (limits === undefined) return
  if (scope.kind === 'cluster') throw forbiddenError(limits, 'the whole cluster')
  if (scope.kind === 'machine') {
    const machine = await readLocalRecord(store, machines, scope.id)
    if (coversMachine(limits, machine?.value.metadata ?? {})) return
    throw forbiddenError(limits, 'this machine')
  }
  const parsed = parseUnitName(scope.name)
  if (!parsed.ok) throw forbiddenError(limits, 'this unit')
  if (parsed.name.kind === 'template') {
    if (coversInstances(limits, scope.name)) return
    throw forbiddenError(limits, `all instances of ${scope.name}`)
  }
  const unit = await readUnit(store, scope.name)
  // Without the unit's record, there is no way to tell which machines the unit may have run on.
  if (unit === undefined && limits.machines !== undefined) throw forbiddenError(limits, scope.name)
  requireAccess(permissions, scope.name, unit?.value)
}

const forbiddenError = (limits: TokenLimits, subject: string): JangadaError =>
  new JangadaError('JGD_FORBIDDEN', `you have no access to ${subject}`, {
    hint: `your access is limited to ${limitsText(limits)}`,
  })
