/**
 * Routes without authentication: `/health`, `/status`, `/metrics`; and `/boot/…` on the interfaces that serve network
 * boot. `/v1/status` is here too, and needs a credential.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { metricsContentType } from '../../../ports/metrics.ts'
import { type HealthResponse, healthResponseSchema } from '../response-schemas.ts'
import { publicStatusSchema, statusCountsSchema, statusReportSchema } from './response-schemas.ts'
import type { ApiContext } from '../context.ts'
import {
  type ApiListener,
  type ApiReply,
  type ApiRequest,
  type Route,
  route,
  redactingPermissionsOf,
} from '../route.ts'
import { type Permissions, selectionFor, visibleToYielding } from '../../workloads/permissions.ts'
import { type StatusSnapshot, StatusSource, readMemberView } from './status.ts'
import { StatusText } from './status-text.ts'
import { plainText } from '../responses.ts'
import { visibleServiceRows, ownUnitsYielding } from '../services/rows.ts'
import { boolean, redactQuery } from '../fields.ts'
import { setNewest } from '../../../base/collections/set-newest.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'

const json = 'application/json; charset=utf-8'
const noStore = { 'cache-control': 'no-store' }
const everyListener: readonly ApiListener[] = ['plain', 'tls', 'socket']
const open = { method: 'GET', access: 'open', listeners: everyListener } as const

/** Tokens with the same limits share a cached status. */
const limitedSourcesMax = 16

export function publicRoutes(context: ApiContext): Route[] {
  const source = new StatusSource(context)
  const briefSource = new StatusSource(context, 'brief')
  const limitedSources = new Map<string, StatusSource>()
  const statusText = new StatusText(context)
  const sourceFor = (permissions: Permissions, isBrief = false): StatusSource => {
    if (permissions.limits === undefined) return isBrief ? briefSource : source
    // The records of the units decide what a limited token sees, so its status is never brief.
    const selection = selectionFor(permissions)
    const readsAll = selection.prefixes?.includes('') ?? true
    if (readsAll) return source
    const key = JSON.stringify(permissions.limits)
    const own = limitedSources.get(key) ?? new StatusSource(context, selection)
    setNewest(limitedSources, key, own, limitedSourcesMax)
    return own
  }
  return [
    ...monitoringRoutes(context),
    route({
      ...open,
      url: '/status',
      schema: {
        operationId: 'getPublicStatus',
        summary: 'The public status of the cluster; browsers are redirected to the dashboard',
        responses: { 200: Type.Union([publicStatusSchema, statusCountsSchema]) },
      },
      handler: (request, reply) => answerStatus(source, statusText, request, reply),
    }),
    route({
      method: 'GET',
      url: '/v1/status',
      access: 'monitor',
      allowsLimitedTokens: true,
      schema: {
        operationId: 'getStatus',
        summary: 'The status of the cluster',
        querystring: Type.Object({
          ...redactQuery.properties,
          brief: Type.Optional(boolean('`units` may leave out all but the instances of jobs.')),
        }),
        responses: { 200: Type.Union([statusReportSchema, publicStatusSchema]) },
      },
      handler: async (request, reply) => {
        reply.type(json)
        const permissions = redactingPermissionsOf(request)
        const snapshot = await sourceFor(permissions, request.query.brief).read()
        return renderStatusFor(context, statusText, permissions, snapshot)
      },
    }),
    ...bootFileRoutes(context),
  ]
}

const monitoringRoutes = (context: ApiContext): Route[] => [
  route({
    ...open,
    url: '/health',
    isNeverForwarded: true,
    schema: {
      operationId: 'getHealth',
      summary: 'Whether this node has a quorum',
      responses: { 200: healthResponseSchema, 503: healthResponseSchema },
    },
    handler: (_request, reply) => answerHealth(context, reply),
  }),
  route({
    ...open,
    url: '/metrics',
    isNeverForwarded: true,
    schema: {
      operationId: 'getPrometheusMetrics',
      summary: "Metrics in Prometheus' text format",
      responses: { 200: plainText('The metrics of this node.') },
    },
    handler: async (_request, reply) => {
      const text = await context.metricsText()
      reply.type(metricsContentType).headers(noStore)
      return text
    },
  }),
]

/**
 * HEAD has a route of its own, because its response gives the length of a file without sending the file. The `/grub/`
 * routes exist because GRUB looks for its configuration there.
 */
const bootFileRoutes = (context: ApiContext): Route[] =>
  (['HEAD', 'GET'] as const).flatMap((method) =>
    ['/boot/*', '/grub/*'].map((url) =>
      route({
        method,
        url,
        isNeverForwarded: true,
        sendsFiles: true,
        access: 'open',
        listeners: ['plain'],
        schema: { summary: 'Files for machines that boot over the network', hide: true },
        handler: (request, reply) => answerBootRequest(context, request, reply),
      }),
    ),
  )

/** 503 tells a load balancer that this node has no quorum. */
async function answerHealth(context: ApiContext, reply: ApiReply): Promise<HealthResponse> {
  const { role, leader, hasQuorum } = await readMemberView(context)
  reply.code(hasQuorum ? 200 : 503).headers(noStore)
  return { ok: hasQuorum, role, leader: leader ?? null, hasQuorum }
}

async function answerStatus(
  source: StatusSource,
  text: StatusText,
  request: ApiRequest,
  reply: ApiReply,
): Promise<Uint8Array> {
  if (wantsHtml(request)) {
    reply.code(302).headers({ location: '/', vary: 'accept' })
    return new Uint8Array()
  }
  const snapshot = await source.read()
  if (snapshot.setting === 'off') {
    throw new JangadaError('JGD_FORBIDDEN', 'the public status page is disabled', {
      hint: 'use /v1/status on port 7381 with a token',
    })
  }
  const response = await text.json(snapshot, 'public')
  reply.type(json).headers(noStore)
  return response
}

/** The status as the caller of a request may see it. */
async function renderStatusFor(
  { clock }: ApiContext,
  text: StatusText,
  permissions: Permissions,
  snapshot: StatusSnapshot,
): Promise<Uint8Array> {
  const audience = permissions.hasOnlyMonitorScope ? 'monitors' : 'readers'
  if (permissions.limits === undefined) return text.json(snapshot, audience)
  const visibility = await new TimeSlices(clock).runToEnd(
    visibleToYielding(permissions, snapshot.records),
  )
  const ownUnits = snapshot.services.every(({ name }) => visibility.isVisible(name))
    ? new Map()
    : await new TimeSlices(clock).runToEnd(ownUnitsYielding(visibility))
  const filtered = {
    ...snapshot,
    records: visibility.visible,
    backups: [],
    services: visibleServiceRows(snapshot.services, visibility, ownUnits),
    events: visibility.visibleEvents(snapshot.events),
  }
  return text.filteredJson(filtered, audience)
}

/** Browsers list `text/html` in the Accept header; curl and other programs accept anything. */
const wantsHtml = ({ headers }: ApiRequest): boolean =>
  String(headers['accept'] ?? '')
    .split(',')
    .some((type) => type.trim().startsWith('text/html'))

async function answerBootRequest(
  { bootRoutes }: ApiContext,
  { method, url, query, headers, client }: ApiRequest,
  reply: ApiReply,
): Promise<unknown> {
  if (bootRoutes === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', 'this node does not serve network boot', {
      hint: 'start it with --link INTERFACE',
    })
  }
  const {
    status: code,
    headers: responseHeaders,
    body,
  } = await bootRoutes({
    method,
    // A client may send the whole URL (RFC 9112, section 3.2.2).
    path: url.replace(/^http:\/\/[^/]*/, '').split('?', 1)[0] ?? '',
    query: new Map(Object.entries(query as Readonly<Record<string, string>>)),
    headers: headers as Readonly<Record<string, string | undefined>>,
    remoteAddress: client.address,
    localAddress: client.localAddress,
    resetConnection: client.resetConnection,
  })
  reply.code(code).type('application/octet-stream').headers(responseHeaders)
  return typeof body === 'string' || body instanceof Uint8Array ? body : reply.stream(body)
}
