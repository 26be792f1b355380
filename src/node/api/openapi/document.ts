/** Generates the OpenAPI 3.1 document (https://spec.openapis.org/oas/v3.1.1) from the routes. */
import type { TSchema } from 'typebox'
import { bytes, type Content } from '../responses.ts'
import type { Route, RouteGroup, RouteSchema } from '../route.ts'
import { Components, type JsonSchema, mapValues } from './components.ts'

export interface Parameter {
  readonly name: string
  readonly in: 'path' | 'query' | 'header'
  readonly required: boolean
  readonly description?: string
  readonly schema: JsonSchema
}

type MediaTypes = Readonly<Record<string, { readonly schema: JsonSchema }>>

export interface Operation {
  readonly operationId: string
  readonly summary: string
  readonly description: string
  readonly tags: readonly string[]
  /** The alternative ways to authenticate. Each maps the name of a security scheme to the scope that is needed. */
  readonly security: readonly Readonly<Record<string, readonly string[]>>[]
  readonly parameters: readonly Parameter[]
  readonly requestBody?: { readonly required: boolean; readonly content: MediaTypes }
  /** Keyed by status. `default` describes the errors. */
  readonly responses: Readonly<
    Record<string, { readonly description: string; readonly content?: MediaTypes }>
  >
}

export interface OpenApiDocument {
  /** Keyed by path, then by method in lower case. */
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>
  readonly components: {
    readonly schemas: Readonly<Record<string, JsonSchema>>
    readonly securitySchemes: typeof securitySchemes
  }
  readonly [field: string]: unknown
}

const introduction = [
  'Every node serves this API on port 7381 over TLS, and on the Unix socket',
  '`/run/jangada/jangada.sock`, where root needs no credential. Any node answers for the whole cluster.',
  'The scopes are `monitor`, `read`, `deploy` and `admin`, and each includes the earlier ones.',
  'Later releases add fields, so a client must ignore the fields that it does not know.',
  'A streaming response is described as an array of its lines or events.',
].join(' ')

const securitySchemes = {
  token: {
    type: 'http',
    scheme: 'bearer',
    description: 'An API token: `jangada token add --scope SCOPE`.',
  },
  machineCertificate: {
    type: 'mutualTLS',
    description: 'The certificate that a machine got when it joined.',
  },
} as const

/** The descriptions of path parameters, keyed by the path segment before the parameter. */
const pathParameters: Readonly<Record<string, string>> = {
  units: 'The full name of the unit, such as `web@1.service`.',
  state: 'The full name of the unit, such as `web@1.service`.',
  machines: 'The name of the machine, its id, or at least four digits of its id.',
  members: 'The name of the machine, its id, or at least four digits of its id.',
  projects: 'The name of the project.',
  hosts: 'The host name.',
  services: 'The full name of the service, such as `shop-web@.service`.',
  jobs: 'The name of the job.',
  schedules: 'The name of the schedule.',
  blobs: 'The SHA-256 of the blob, in lower-case hex.',
  tokens: 'The name or the id of the token.',
  images: 'The name of the system image.',
  leases: 'For a store lease, its id. For a DHCP lease, its MAC address or IP address.',
  addresses: 'The IPv4 address.',
  volumes: 'The name of the volume.',
  operations: 'The id of the operation on the volume.',
  registries: 'The host of the registry, with its port if it has one.',
  secrets: 'The name of the secret.',
  certificates: 'The first DNS name of the certificate; for a renewal, the host name.',
  receivers: 'The name of the alert receiver.',
  silences: 'The id of the silence, or at least its first eight digits.',
  autoscalers: 'The template of the instances, such as `web@.service`.',
}

type DocumentedRoute = Route & { readonly schema: RouteSchema }

const isDocumented = (route: Route): route is DocumentedRoute => !('hide' in route.schema)

/** Yields after each operation, because generating the whole document takes longer than the heartbeat interval. */
export function* documentYielding(
  groups: readonly RouteGroup[],
  version: string,
): Generator<undefined, OpenApiDocument> {
  const components = new Components()
  const paths: Record<string, Record<string, Operation>> = {}
  for (const group of groups) {
    for (const route of group.routes.filter(isDocumented)) {
      const path = group.prefix + route.url.replaceAll(/:(\w+)/g, '{$1}')
      const operation = operationOf(group, route, components)
      paths[path] = { ...paths[path], [route.method.toLowerCase()]: operation }
      yield undefined
    }
  }
  return {
    openapi: '3.1.1',
    info: {
      title: 'Jangada',
      version,
      description: introduction,
      license: { name: 'Apache License 2.0', identifier: 'Apache-2.0' },
    },
    servers: [
      {
        url: 'https://{node}:7381',
        variables: { node: { default: 'localhost', description: 'The address of any machine.' } },
      },
    ],
    paths,
    components: { schemas: components.schemas, securitySchemes },
  }
}

function operationOf(group: RouteGroup, route: DocumentedRoute, components: Components): Operation {
  const { operationId, summary, description, querystring, headerParameters } = route.schema
  const responses = { ...route.schema.responses, default: group.errorSchema }
  const requestBody = requestBodyOf(route, components)
  return {
    operationId,
    summary,
    description: [description ?? [], describeAccess(route)].flat().join('\n\n'),
    tags: [tagOf(group.prefix + route.url)],
    security: securityOf(route),
    parameters: [
      ...pathParametersOf(route.url),
      ...parametersOf('query', querystring, components),
      ...parametersOf('header', headerParameters, components),
    ],
    ...(requestBody && { requestBody }),
    responses: mapValues<TSchema | Content, Operation['responses'][string]>(responses, (each) =>
      responseOf(each, components),
    ),
  }
}

/** The tag is the resource, such as `units` or `fleet`. Top-level paths, such as `/health`, get the tag `node`. */
function tagOf(url: string): string {
  const [, first = '', second] = url.split('/')
  if (second === undefined) return 'node'
  return first === 'v1' ? second : first
}

/** OpenAPI 3.1 allows role names for every type of security scheme (4.8.30), so the scope is given as a role. */
function securityOf({ access }: Route): Operation['security'] {
  if (access === 'open') return []
  if (access === 'machine') return [{ machineCertificate: [] }]
  return [{ token: [access] }]
}

function describeAccess({ access, allowsLimitedTokens, listeners }: Route): string {
  if (access === 'machine') return 'Needs the certificate of a machine.'
  if (access === 'open') {
    const isPlain = listeners?.includes('plain') === true
    return `Needs no credential.${isPlain ? ' Port 7380 serves it too, without TLS.' : ''}`
  }
  const limits = allowsLimitedTokens === true ? 'has access only to them' : 'is refused'
  if (allowsLimitedTokens === 'project')
    return `Needs the scope \`${access}\`, without limits or for the project.`
  return `Needs the scope \`${access}\`. A credential that is limited to some units or machines ${limits}.`
}

const pathParametersOf = (url: string): Parameter[] =>
  [...url.matchAll(/([^/]+)\/:(\w+)/g)].map(([, collection = '', name = '']) => {
    const description = pathParameters[collection]
    const schema = { type: 'string' }
    return { name, in: 'path', required: true, ...(description && { description }), schema }
  })

function parametersOf(
  place: 'query' | 'header',
  fields: TSchema | undefined,
  components: Components,
): Parameter[] {
  const { properties = {}, required = [] } = (fields ?? {}) as JsonSchema
  return Object.entries(properties).map(([name, property]) => {
    const { description, ...schema } = components.convert(property)
    // If a parameter has a default, the handler always gets a value, so the client need not send one.
    const isRequired = required.includes(name) && schema.default === undefined
    return { name, in: place, required: isRequired, ...(description && { description }), schema }
  })
}

function requestBodyOf(
  { schema: { operationId, body, bodyCheckedByHandler }, bodyFormat }: DocumentedRoute,
  components: Components,
): Operation['requestBody'] {
  const declared = body ?? bodyCheckedByHandler
  const title = `${operationId.replace(/^./, (first) => first.toUpperCase())}Request`
  const named = mapValues(declared ? contentOf(declared) : {}, ({ schema }) => ({
    schema: { title, ...schema },
  }))
  const content = {
    ...named,
    ...(bodyFormat === 'bytes' && bytes('').content),
  }
  if (Object.keys(content).length === 0) return undefined
  // The server treats a missing body as an empty object, so a body without required fields is optional.
  const { type, required: requiredFields } = (body ?? {}) as JsonSchema
  const required = type !== 'object' || requiredFields !== undefined
  return { required, content: convertContent(content, components) }
}

function responseOf(
  response: TSchema | Content,
  components: Components,
): Operation['responses'][string] {
  const { description = 'The request has succeeded.' } = response as JsonSchema
  const content = convertContent(contentOf(response), components)
  return { description, ...(Object.keys(content).length > 0 && { content }) }
}

const contentOf = (body: TSchema | Pick<Content, 'content'>): Content['content'] =>
  'content' in body ? body.content : { 'application/json': { schema: body } }

const convertContent = (content: Content['content'], components: Components): MediaTypes =>
  mapValues(content, ({ schema }) => ({ schema: components.convert(schema) }))
