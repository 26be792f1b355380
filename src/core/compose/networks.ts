/** The networking keys of a service: networks, names, ports, and the namespaces of other services. */
import { isUserDefinedNetwork } from '../units/docker/setters.ts'
import { isIpv6, parsePublish, type PublishedPorts } from '../units/docker-values.ts'
import { isNetworkName, parseNetworkCreate } from '../units/docker/network-create.ts'
import { parseServicePort, servicePortsMax } from '../units/sections/overlay.ts'
import { builtInNetworks, declarationOf, declaredName } from './declarations.ts'
import {
  addFlag,
  replicaNameOf,
  joinFields,
  type NetworkPlan,
  type ServiceContext,
  taskSlotPlaceholder,
} from './plan.ts'
import { reportUnitProblem } from './unit-problems.ts'
import type { Field } from './values.ts'

export function readNetworks(context: ServiceContext): void {
  const { service } = context
  const mode = service.get('network_mode')
  const networks = service.get('networks')
  const aliases = aliasesOf(context)
  const hasMode = (mode.text() ?? '') !== ''
  if (hasMode && networks.entries().length > 0)
    networks.error('a service with network_mode has no networks')
  if (hasMode && service.get('links').isSet)
    service
      .get('links')
      .warn('with network_mode, a link only sets the order of starts, and gives no name')
  if (hasMode) addMode(context, mode, 'network')
  else {
    const joined =
      networks.entries().length > 0
        ? networks.entries()
        : [['default', networks.get('default')] as const]
    const priorityOf = ([, field]: (typeof joined)[number]): number =>
      Number(field.get('priority').text() ?? 0)
    // The first network gets `eth0` and `mac_address`. Docker Compose breaks a tie by name.
    const sorted = joined.toSorted(
      (a, b) => priorityOf(b) - priorityOf(a) || (a[0] < b[0] ? -1 : 1),
    )
    for (const [key, field] of sorted) joinNetwork(context, key, field, aliases)
  }
  addMode(context, service.get('pid'), 'pid')
  addMode(context, service.get('ipc'), 'ipc')
  for (const item of service.get('extra_hosts').items()) {
    for (const entry of hostEntriesOf(item.text() ?? '')) addFlag(context, item, 'add-host', entry)
  }
  service.get('external_links').warnIfSet('put both services on a network with the same "name"')
  readPorts(context)
}

/** `a=1.2.3.4,[::1]` gives `a:1.2.3.4` and `a:::1`. */
function hostEntriesOf(text: string): string[] {
  const [, host, addresses] = /^([^=:]*)[=:](.*)$/.exec(text) ?? []
  if (addresses === undefined) return [text]
  return addresses.split(',').map((address) => `${host}:${address.replace(/^\[(.*)\]$/, '$1')}`)
}

/** The names of the service, and of each of its containers. In a spread project, the leader adds the latter. */
function aliasesOf({ root, project, service, plan, isSpread }: ServiceContext): readonly string[] {
  const links = root
    .get('services')
    .entries()
    .flatMap(([, other]) => other.get('links').texts())
  const linkAliases = links.flatMap((link) =>
    link.startsWith(`${plan.name}:`) ? link.slice(plan.name.length + 1) : [],
  )
  const names = [plan.name, ...service.get('container_name').texts(), ...linkAliases]
  // The service's full name in Swarm, and the value of `{{.Service.Name}}` here.
  const fullNames = [`${project.name}_${plan.name}`, `${project.name}-${plan.name}`]
  if (isSpread) return [...names, ...fullNames]
  // The engine knows the container by another name than that of `--name`.
  names.push(replicaNameOf(project.name, plan.name, taskSlotPlaceholder))
  if (!service.get('deploy').isSet) return names
  // Docker's name server knows `tasks.NAME` only in a swarm.
  return [...names, ...fullNames, ...[plan.name, ...fullNames].map((each) => `tasks.${each}`)]
}

/** `network_mode`, `pid` and `ipc`, which may name the container of another service. */
function addMode(context: ServiceContext, field: Field, flag: 'network' | 'pid' | 'ipc'): void {
  const { root, project, plan } = context
  const mode = field.text() ?? ''
  const [, kind, name] = /^(service|container):(.*)$/.exec(mode) ?? []
  if (flag === 'network' && isNetworkName(mode) && isUserDefinedNetwork(mode)) {
    // `network_mode` refers to a network that is not declared in the file. Treat it like an external network.
    plan.networks.push({ name: mode, words: [mode], isShared: true })
  }
  if (name === undefined) return mode === '' ? undefined : addFlag(context, field, flag, mode)
  const [other] =
    root
      .get('services')
      .entries()
      .find(
        ([key, each]) => (kind === 'service' ? key : each.get('container_name').text()) === name,
      ) ?? []
  if (other === undefined)
    return field.error(`this project has no ${kind} ${name}. Move that service into this file`)
  plan.dependencies.push({ service: other, kind: 'started', isBound: true })
  return addFlag(context, field, flag, `container:${replicaNameOf(project.name, other, '1')}`)
}

function joinNetwork(
  context: ServiceContext,
  key: string,
  use: Field,
  aliases: readonly string[],
): void {
  const { root, project, plan } = context
  const declared =
    key === 'default' ? root.get('networks').get(key) : declarationOf(context, 'networks', key, use)
  const ip = use.get('ipv4_address').text()
  const ip6 = use.get('ipv6_address').text()
  const fields = [
    ...[...new Set([...aliases, ...use.get('aliases').texts()])].map((alias) => `alias=${alias}`),
    ...(ip ? [`ip=${ip}`] : []),
    ...(ip6 ? [`ip6=${ip6}`] : []),
    ...use
      .get('driver_opts')
      .pairs()
      .map((pair) => `driver-opt=${pair}`),
  ]
  for (const each of ['gw_priority', 'interface_name', 'link_local_ips', 'mac_address']) {
    use.get(each).warnIfSet('older engines cannot set it for a network')
  }
  // `readNetworks` has read this key only if there are several networks.
  use.get('priority')
  use.rejectOtherKeys()
  if (declared === undefined) return
  if (declared.get('enable_ipv4').boolean() === false)
    declared
      .get('enable_ipv4')
      .error('this is not supported: every network has IPv4. Remove the key')
  const { name, isExternal } = declaredName(project.name, key, declared)
  if (builtInNetworks.includes(name)) return addFlag(context, use, 'network', name)
  if (context.isSpread) return joinOverlay(context, { name, use, declared }, aliases)
  if (isExternal && (ip ?? ip6) !== undefined) {
    use.warn(`a fixed address needs a subnet. Create the network ${name} with one on the machines`)
  }
  plan.networks.push(
    readDeclaration(declared, name, sharedNameOf(project.name, key, declared) !== undefined),
  )
  addFlag(context, use, 'network', joinFields([`name=${name}`, ...fields]))
}

function joinOverlay(
  { plan }: ServiceContext,
  { name, use, declared }: { readonly name: string; readonly use: Field; readonly declared: Field },
  aliases: readonly string[],
): void {
  plan.overlayNetworks.push({
    name,
    aliases: [...new Set([...aliases, ...use.get('aliases').texts()].filter(Boolean))],
    isInternal: declared.get('internal').boolean() === true,
  })
  for (const field of [use.get('driver_opts'), declared.get('driver_opts'), declared.get('labels')])
    field.warnIfSet('the networks of the overlay have no options')
  declared.get('ipam').warnIfSet('containers get addresses from the setting overlay-range')
  // Mark these keys as known. `decideSpread` has already checked the first two.
  for (const key of ['driver', 'enable_ipv6', 'attachable']) declared.get(key)
  declared.rejectOtherKeys()
}

/** Returns the network's name if other projects can use it, because it is external or has an explicit `name`. */
export function sharedNameOf(project: string, key: string, declared: Field): string | undefined {
  const { name } = declaredName(project, key, declared)
  return name === `${project}_${key}` || builtInNetworks.includes(name) ? undefined : name
}

function readDeclaration(declared: Field, name: string, isShared: boolean): NetworkPlan {
  const driver = declared.get('driver').text() ?? 'bridge'
  // The project is not spread, so a bridge on its machine can replace an overlay network.
  const isOverlay = driver === 'overlay'
  if (isOverlay) declared.get('driver_opts').warnIfSet('the network is a bridge on one machine')
  const ipam = declared.get('ipam')
  const words = [
    ...(driver === 'bridge' || isOverlay ? [] : [`--driver=${driver}`]),
    ...(declared.get('internal').boolean() === true ? ['--internal'] : []),
    ...(declared.get('enable_ipv6').boolean() === true ? ['--ipv6'] : []),
    ...ipam.get('config').items().flatMap(rangeFlags),
    ...(isOverlay
      ? []
      : declared
          .get('driver_opts')
          .pairs()
          .map((pair) => `--opt=${pair}`)),
    ...declared
      .get('labels')
      .pairs()
      .map((pair) => `--label=${pair}`),
    name,
  ]
  // Accept and ignore this key: any container can attach to a bridge.
  declared.get('attachable')
  if (ipam.get('driver').text() !== 'default')
    ipam.get('driver').rejectIfSet("use Docker's own address management")
  ipam.get('options').warnIfSet("Docker's own address management has no options")
  for (const each of [declared, ipam]) each.rejectOtherKeys()
  const refusal = parseNetworkCreate(words)
  if (typeof refusal === 'string') reportUnitProblem(declared, { reason: refusal })
  return { name, words, isShared }
}

function rangeFlags(range: Field): readonly string[] {
  const flags = ['subnet', 'ip_range', 'gateway'].flatMap((key) =>
    range
      .get(key)
      .nonEmpty.texts()
      .map((value) => `--${key.replace('_', '-')}=${value}`),
  )
  const reserved = range.get('aux_addresses').pairs()
  range.rejectOtherKeys()
  return [...flags, ...reserved.map((pair) => `--aux-address=${pair}`)]
}

/** The subnet of `10.0.0.0/24:80:80`. Docker has no such form. */
const subnetPattern = /^([\d.]+)\/\d+(?=:)/

function readPorts(context: ServiceContext): void {
  const { service, plan } = context
  const mode = plan.flags.find(({ name }) => name === 'network')?.value
  if (mode === 'host' || mode === 'none')
    return service.get('ports').warnIfSet(`Docker publishes no ports on the network ${mode}`)
  // Two files may write the same port in different forms, and the engine cannot bind it twice.
  for (const { item, text, published } of distinctPorts(service.get('ports'))) {
    const isOnOwnMachine = item.isMapping && item.get('mode').text() === 'host'
    const canBeServicePort = plan.overlayNetworks.length > 0 && !isOnOwnMachine
    const parsed = parseServicePort(text)
    const isServicePort = canBeServicePort && typeof parsed !== 'string'
    const [subnet] = subnetPattern.exec(text) ?? []
    if (isServicePort) plan.servicePorts.push(text)
    else if (subnet === undefined) addFlag(context, item, 'publish', text)
    else if (typeof parsed === 'string') item.error(parsed)
    else item.error('a subnet needs --spread, and excludes "mode: host". Or write one address')
    if (published === undefined) continue
    const {
      container: {
        range: [from, to],
        protocol,
      },
      host,
      hostIp,
    } = published
    const rangeText = (first: number): string =>
      from === to ? `${first}` : `${first}-${first + to - from}`
    const hostText = typeof host === 'number' && host > 0 ? rangeText(host) : 'any'
    const address = isServicePort ? `*${subnet ?? (hostIp === '0.0.0.0' ? '' : hostIp)}` : hostIp
    plan.ports.push(
      `${address === '' ? '' : `${address}:`}${hostText}->${rangeText(from)}/${protocol}`,
    )
    const machine = isServicePort
      ? 'each machine of the cluster'
      : 'the machine that runs the service'
    if (/^(?:127\.|::1$)/.test(hostIp)) item.warn(`${hostIp} is ${machine}, not this computer`)
  }
}

/** Removes duplicates from `ports`: the last item wins. Also removes items that another item's range covers. */
function distinctPorts(ports: Field) {
  const distinct = new Map<
    string,
    { item: Field; text: string; published: PublishedPorts | undefined }
  >()
  for (const item of ports.items()) {
    const text = item.isMapping ? longPort(item) : shortPort(item)
    const published = parsePublish(text.replace(subnetPattern, '$1'))
    const key =
      published === undefined || subnetPattern.test(text)
        ? text
        : `${routeOf(published)} ${published.container.range.join()}`
    const earlier = distinct.get(key)
    // Keep the earlier spelling of the same port, because a changed unit file would restart the service.
    const isSame = earlier !== undefined && earlier.published?.hostIp === published?.hostIp
    distinct.set(key, { item, text: isSame ? earlier.text : text, published })
  }
  const ranges = [...distinct.values()].flatMap(({ published }) =>
    published !== undefined && published.container.range[0] < published.container.range[1]
      ? published
      : [],
  )
  const rangesByRoute = Map.groupBy(ranges, routeOf)
  const isWithinRange = (inner: PublishedPorts): boolean =>
    rangesByRoute
      .get(routeOf(inner))
      ?.some((range) => range !== inner && containsPorts(range, inner)) === true
  return [...distinct.values()].filter(
    ({ published }) => published === undefined || !isWithinRange(published),
  )
}

/** Two items with the same route publish any container port that they share on the same host address and port. */
const routeOf = ({ hostIp, host, container }: PublishedPorts): string =>
  `${hostIp || '0.0.0.0'} ${typeof host === 'number' ? host - container.range[0] : `any ${host}`} ${container.protocol}`

const containsPorts = (outer: PublishedPorts, inner: PublishedPorts): boolean =>
  outer.container.range[0] <= inner.container.range[0] &&
  outer.container.range[1] >= inner.container.range[1]

/** A service forwards no ports if it is global, or if one of its ports has `mode: host`. */
export function canForwardPorts({ service, plan }: ServiceContext): boolean {
  const hasHostMode = service
    .get('ports')
    .items()
    .some((item) => item.isMapping && item.get('mode').text() === 'host')
  const counts = plan.ports.flatMap((port) => {
    const [, from, to = from] = /^(?:0\.0\.0\.0:)?(\d+)(?:-(\d+))?->/.exec(port) ?? []
    return from === undefined ? [] : Number(to) - Number(from) + 1
  })
  const count = counts.reduce((sum, each) => sum + each, 0)
  return count > 0 && count <= servicePortsMax && !hasHostMode && plan.replicas !== 'global'
}

/** Unlike `docker run`, Compose takes an IPv6 address without brackets. */
function shortPort(port: Field): string {
  const text = port.text() ?? ''
  const address = text.split(':').slice(0, -2).join(':')
  return isIpv6(address) ? `[${address}]${text.slice(address.length)}` : text
}

function longPort(port: Field): string {
  const [ip, published = '', target = '', protocol = 'tcp'] = [
    'host_ip',
    'published',
    'target',
    'protocol',
  ].map((key) => port.get(key).text())
  // Mark these keys as known. The caller reads `mode`, and the other two are only documentation.
  for (const key of ['mode', 'name', 'app_protocol']) port.get(key)
  port.rejectOtherKeys()
  const address = ip === undefined ? '' : `${ip.includes(':') ? `[${ip}]` : ip}:`
  return `${address}${published}:${target}/${protocol}`
}

/** Whether `ports` (see `ServicePlan.ports`) has a fixed host port, which only one container per machine can bind. */
export const hasFixedPort = (ports: readonly string[]): boolean =>
  ports.some((port) => !port.includes('any->') && !port.startsWith('*'))
