/**
 * The routes of the dashboard. Port 7380 serves the pages to anyone, and port 7381 to people with a token or a
 * certificate. The routes only read: for an action, the browser calls the API.
 *
 * All pages are directly below `/`, because a browser resends Basic credentials only to paths below the directory of
 * the page that asked for them. This way the browser also sends them to the API.
 */
import * as Type from 'typebox'
import { nameOrId } from '../../../core/trust/token-name.ts'
import { JangadaError } from '../../../base/errors.ts'
import type { ApiContext } from '../context.ts'
import { type Route, route } from '../route.ts'
import { answerFile } from '../static/answer-file.ts'
import { Dashboard } from './dashboard.ts'
import { plainLogsRoute } from './plain-logs.ts'
import { type PageName, pagePaths, type PageQuery } from './views.ts'

const text = Type.Optional(Type.String({ maxLength: 1024 }))
const queryFields = {
  name: text,
  filter: text,
  show: Type.Optional(Type.Enum(['all', 'problems'])),
  page: Type.Optional(Type.Integer({ minimum: 1, maximum: 1_000_000 })),
  after: text,
  revision: Type.Optional(Type.Integer({ minimum: 1 })),
  range: Type.Optional(Type.Enum(['15m', '3h', '24h'])),
}
const pageNames = Object.keys(pagePaths) as PageName[]
const pageQuery = Type.Object(queryFields)
const liveQuery = Type.Object({ ...queryFields, view: Type.Enum(pageNames) })

const ports = [
  { listeners: ['plain'], access: 'open' },
  { listeners: ['tls'], access: 'monitor', allowsLimitedTokens: true },
] as const

/** The browser may load only this node's files, and no other site may show the pages in a frame. */
const pageHeaders = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; style-src-attr 'unsafe-inline'; img-src 'self'; " +
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'same-origin',
  'cache-control': 'no-store',
}

export function dashboardRoutes(context: ApiContext, apiRoutes: readonly Route[]): Route[] {
  if (context.dashboard === undefined) return []
  const { loadRenderer, stopSignal } = context.dashboard
  const dashboard = new Dashboard(context, apiRoutes, stopSignal)
  const pageRoute = (port: (typeof ports)[number], name: PageName): Route =>
    route({
      ...port,
      method: 'GET',
      url: pagePaths[name],
      schema: { summary: `The dashboard's page ${name}`, hide: true, querystring: pageQuery },
      handler: async ({ caller, client: { address }, query: given }, reply) => {
        const renderer = await loadRenderer()
        const query = knownFields(given)
        return dashboard.render({ name, query, caller, address }, (view) => {
          const viewer = 'permissions' in caller ? nameOrId(caller) : null
          const screen = { name, query, view, viewer, nowMs: context.clock.wallMs() }
          const html = renderer.renderDocument(screen)
          const status = view.page.kind === 'notice' ? view.page.status : 200
          reply.code(status).type('text/html; charset=utf-8').headers(pageHeaders)
          return html
        })
      },
    })
  const liveRoute = (port: (typeof ports)[number]): Route =>
    route({
      ...port,
      method: 'GET',
      url: '/live',
      isEndless: true,
      schema: {
        summary: 'Streams the updates of a dashboard page',
        hide: true,
        querystring: liveQuery,
      },
      handler: ({ caller, query, client }, reply) => {
        const request = {
          name: query.view,
          query: knownFields(query),
          caller,
          address: client.address,
        }
        reply.type('text/event-stream').headers({ 'cache-control': 'no-store' })
        return reply.stream(dashboard.stream(request, client.disconnectSignal))
      },
    })
  return [
    ...ports.flatMap((port) => [
      ...pageNames.map((name) => pageRoute(port, name)),
      liveRoute(port),
    ]),
    plainLogsRoute(context),
    assetRoute(context),
  ]
}

/** Returns the known fields in a fixed order and without empty ones, so that equal pages have equal queries. */
const knownFields = (query: Readonly<Record<string, unknown>>): PageQuery =>
  Object.fromEntries(
    Object.keys(queryFields).flatMap((name) =>
      (query[name] ?? '') === '' ? [] : [[name, query[name]]],
    ),
  )

const assetRoute = ({ staticFiles }: ApiContext): Route =>
  route({
    method: 'GET',
    url: '/assets/:name',
    access: 'open',
    listeners: ['plain', 'tls'],
    isNeverForwarded: true,
    schema: { summary: 'A file of the dashboard', hide: true },
    handler: async (request, reply) => {
      const file = staticFiles?.find('dashboard', request.params.name)
      if (file !== undefined) return answerFile(file, request, reply)
      throw new JangadaError('JGD_NOT_FOUND', 'the dashboard has no such file')
    },
  })
