/** `x-hosts` gives a service the host names under which the cluster's proxy serves it. */
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { loginFormat, parseUsers } from '../proxy/logins.ts'
import { parsePublish } from '../units/docker-values.ts'
import { parseServiceHost, routeKeys } from '../units/sections/service-host.ts'
import { readSecret } from './mounts.ts'
import type { HostPlan, SecretPlan, ServiceContext, ServicePlan } from './plan.ts'
import type { Field } from './values.ts'

/** Call this after the networks, ports and flags were read. */
export function readHosts(context: ServiceContext): void {
  const { service, plan, isSpread } = context
  const field = service.get('x-hosts')
  const items = field.items()
  if (items.length === 0) return undefined
  if (!isSpread) return field.error('only a spread project can have host names. Use --spread')
  if (plan.overlayNetworks.length === 0)
    return field.error('the proxy reaches only a service with a network. Remove network_mode')
  plan.hosts = items.flatMap((item) => readRoute(context, item) ?? [])
  return undefined
}

function readRoute(context: ServiceContext, item: Field): HostPlan | undefined {
  const { address, options, login } = item.isMapping
    ? readLongForm(context, item)
    : { address: item.text() ?? '', options: [], login: undefined }
  const [only, ...others] = containerPortsOf(context.plan)
  const isRedirect = item.isMapping && item.get('redirect').isSet
  const isComplete = isRedirect || address.includes(':') || only === undefined || others.length > 0
  const fields = [(isComplete ? address : `${address}:${only}`).toLowerCase(), ...options]
  const parsed = parseServiceHost(fields)
  if (typeof parsed === 'string') return item.error(`${address}: ${parsed}`)
  return { text: fields.join(), ...(login && { login }) }
}

function readLongForm(context: ServiceContext, item: Field) {
  const host = item.get('host').text() ?? item.error('a route needs the key "host"') ?? ''
  const port = item.get('port').text()
  const login = readLogin(context, item.get('login'))
  const options = routeKeys.flatMap((key) => {
    const field = item.get(key)
    if (key === 'login') return typeof login === 'string' ? `login=${login}` : []
    if (key === 'strip-path' || key === 'sticky') return field.boolean() ? `${key}=true` : []
    return field.texts().map((value) => `${key}=${value}`)
  })
  item.rejectOtherKeys()
  // An empty `login` or `allow` must not leave the route open.
  for (const [key, field] of item.entries())
    if (routeKeys.includes(key) && field.texts().length === 0) field.error('expected a value')
  const address = port === undefined ? host : `${host}:${port}`
  return { address, options, login: typeof login === 'string' ? undefined : login }
}

/** Returns only the name of an external secret. */
function readLogin(context: ServiceContext, field: Field): SecretPlan | string | undefined {
  const name = field.text()
  if (name === undefined) return undefined
  const value = readSecret(context, field)
  if (value === undefined || typeof value === 'string') return value
  if (parseUsers(fromUtf8(value)) === undefined) return field.error(loginFormat)
  const { secrets } = context.plan
  const known = secrets.find((each) => each.name === name && each.options === undefined)
  if (known !== undefined) return known
  const secret = { name, value }
  secrets.push(secret)
  return secret
}

/** The TCP ports of the container that `expose` and `ports` name. A range counts as two. */
function containerPortsOf({ flags, servicePorts }: ServicePlan): ReadonlySet<number> {
  const texts = flags.flatMap(({ name, value = '' }) =>
    name === 'expose' || name === 'publish' ? value : [],
  )
  return new Set(
    [...texts, ...servicePorts].flatMap((text) => {
      const { container } = { ...parsePublish(text.slice(text.lastIndexOf(':') + 1)) }
      return container?.protocol === 'tcp' ? container.range : []
    }),
  )
}
