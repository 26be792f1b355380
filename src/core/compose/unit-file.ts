/** Writes the unit file of a service. All instances of the service have this file. */
import { eachMachine } from '../../base/units/placement-rules.ts'
import {
  type BlobMountPlan,
  type BuildPlan,
  type Flag,
  joinFields,
  namedVolumesOf,
  type ProjectPlan,
  type SecretPlan,
  type ServicePlan,
  flagsWithSwarmTemplates,
  swarmTemplatePattern,
  swarmTemplateSpecifiers,
} from './plan.ts'

/** The highest value of `UpdateParallelism=`. */
const allAtOnce = 999_999
/** The unit file has this line if its project is spread over several machines. */
const spreadLine = 'OrderScope=cluster'

export const isSpreadFile = (file: string): boolean => file.includes(`\n${spreadLine}\n`)

/** The results of the uploads and builds, and the secret names and machine ids that only the cluster knows. */
export interface Resolved {
  digestOf(mount: BlobMountPlan): string
  /** The name under which the cluster stores this value of the secret. */
  secretNameOf(secret: SecretPlan): string
  imageOf(build: BuildPlan): string
  /** Returns at least one id. There can be several, because machines may have the same name. */
  machineIdsOf(nameOrId: string): readonly string[]
  /** The value, and its other spellings that machines have for this label. */
  spellingsOf(label: string, value: string): readonly string[]
}

/** For checking and showing a unit file without a cluster. */
export const placeholders: Resolved = {
  digestOf: () => '0'.repeat(64),
  secretNameOf: ({ name }) => name,
  imageOf: () => 'image-to-be-built',
  machineIdsOf: () => ['0'.repeat(32)],
  spellingsOf: (_label, value) => [value],
}

/**
 * The file does not depend on the number of replicas, so that scaling restarts no container. The file changes whenever
 * a container has to be replaced.
 */
export function unitFileOf(project: ProjectPlan, service: ServicePlan, resolved: Resolved): string {
  const sections = {
    Unit: unitSection(project, service),
    Service: serviceSection(service, resolved),
    'X-Fleet': placementSection(project, service, resolved),
    'X-Compose': [
      `Project=${project.name}`,
      `Service=${service.name}`,
      ...(service.hasJobMode ? ['Mode=job'] : []),
      ...(service.pathsOf === undefined ? [] : [`PathsOf=${service.pathsOf}`]),
    ],
  }
  return Object.entries(sections)
    .map(([name, lines]) => `[${name}]\n${lines.map((line) => `${line}\n`).join('')}`)
    .join('\n')
}

/**
 * Whether the unit file `after` changes the settings of a network in `before`. If so, all containers must leave that
 * network before it can be recreated.
 */
export function changesNetwork(before: string, after: string): boolean {
  const networksOf = (file: string) =>
    file.matchAll(/^ExecStartPre=\/\S+ network create.* (\S+)$/gm)
  const earlier = new Map(networksOf(before).map(([line, name]) => [name, line]))
  return networksOf(after).some(([line, name]) => (earlier.get(name) ?? line) !== line)
}

const descriptionOf = (project: string, { name, waitsForAttach, job }: ServicePlan): string => {
  if (waitsForAttach) return `One-off container of the project ${project}`
  if (job === undefined) return `Service ${name} of the project ${project}`
  return `Job of the project ${project}`
}

function unitSection(project: ProjectPlan, service: ServicePlan): string[] {
  const { restart, dependencies } = service
  const bound = new Set(dependencies.flatMap((each) => (each.isBound ? each.service : [])))
  const { attemptsMax } = restart
  return [
    `Description=${descriptionOf(project.name, service)}`,
    ...[...bound].map((other) => `BindsTo=${project.name}-${other}@1.service`),
    // By default there is no start limit: Docker restarts a container forever, and many services rely on that while
    // their database starts.
    attemptsMax === undefined
      ? 'StartLimitIntervalSec=0'
      : `StartLimitBurst=${Math.min(attemptsMax + 1, 1000)}`,
  ]
}

function serviceSection(service: ServicePlan, resolved: Resolved): string[] {
  const { restart, networks, stopTimeoutSeconds, image, command } = service
  const flags: Flag[] = [
    ...service.flags,
    ...service.blobMounts.map((mount) => {
      const fields = ['type=blob', `source=${resolved.digestOf(mount)}`, `target=${mount.target}`]
      return {
        name: 'mount',
        value: joinFields([...fields, ...(mount.isReadOnly ? ['readonly'] : [])]),
      }
    }),
    ...service.secrets.map((secret) => ({
      name: 'secret',
      value: `${resolved.secretNameOf(secret)},${secret.options}`,
    })),
  ]
  const imageName = typeof image === 'string' ? image : resolved.imageOf(image)
  const run = [
    '/usr/bin/docker run',
    ...flags.map((flag) => flagText(flag, service)),
    [imageName, ...command].map(quoteWord).join(' '),
  ]
  return [
    `Restart=${restart.policy}`,
    ...(restart.delayMs === undefined ? [] : [`RestartSec=${Math.round(restart.delayMs)}ms`]),
    // 0 would mean no limit.
    `TimeoutStopSec=${stopTimeoutSeconds === 0 ? '1ms' : stopTimeoutSeconds}`,
    ...networks.map(
      ({ words, isShared }) =>
        `ExecStartPre=${isShared ? '-' : ''}/usr/bin/docker network create ${words.map(quoteWord).join(' ')}`,
    ),
    `ExecStart=${run.join(' \\\n  ')}`,
    ...hookLines(service, imageName),
  ]
}

function hookLines(service: ServicePlan, imageName: string): string[] {
  const { hooks = [] } = service
  const nameFlag = service.flags.findLast(({ name }) => name === 'name')
  if (nameFlag === undefined) return []
  const own = flagText(nameFlag, service).slice('--name '.length)
  const lines = hooks.map(({ key, flags, image = imageName, command }) => {
    const before = flags.map(quoteWord)
    const after = command.map(quoteWord)
    const words =
      key === 'pre_start'
        ? ['run --rm --volumes-from', own, ...before, quoteWord(image), ...after]
        : ['exec', ...before, own, ...after]
    return `${hookKeys[key]}=/usr/bin/docker ${words.join(' ')}`
  })
  // Docker Compose waits for a hook without a time limit.
  const hasPostStart = hooks.some(({ key }) => key === 'post_start')
  return hasPostStart ? [...lines, 'TimeoutStartSec=infinity'] : lines
}

const hookKeys = { pre_start: 'ExecStartPre', post_start: 'ExecStartPost', pre_stop: 'ExecStop' }

function placementSection(
  project: ProjectPlan,
  service: ServicePlan,
  resolved: Resolved,
): string[] {
  const { replicas, group, labels, machine, dependencies, reservedCpus } = service
  const conditions = dependencies.map(({ service: name, kind }) => {
    const isGlobal = project.services.find((each) => each.name === name)?.replicas === 'global'
    return `DependsOn=${project.name}-${name}${isGlobal ? '' : '@'}.service:${kind}`
  })
  const pairsOf = ([label, value]: readonly [string, string]): string[] =>
    resolved.spellingsOf(label, value).map((each) => `"${label}=${each}"`.replaceAll('%', '%%'))
  if (service.hooks?.some(({ runsOnce }) => runsOnce))
    conditions.push(`DependsOn=${project.name}-${service.name}@1.service:started`)
  // A global service that is pinned to one machine becomes an ordinary unit on that machine.
  const isGlobal = replicas === 'global' && machine === undefined
  return [
    ...(isGlobal ? ['Global=true'] : []),
    ...(group === undefined ? [] : [`Group=${group}`]),
    ...fencingLines(service),
    ...volumePolicyLines(service),
    ...(machine === undefined ? [] : [`MachineID=${resolved.machineIdsOf(machine)[0]}`]),
    ...[...labels].flatMap(pairsOf).map((pair) => `MachineMetadata=${pair}`),
    ...service.excluded.machines
      .flatMap((each) => resolved.machineIdsOf(each))
      .map((id) => `ExcludeMachineID=${id}`),
    ...service.excluded.labels.flatMap(pairsOf).map((pair) => `ExcludeMetadata=${pair}`),
    ...(reservedCpus === undefined ? [] : [`Cpus=${reservedCpus}`]),
    ...new Set([...conditions, ...service.hostPathLines]),
    ...(service.forwardsPorts ? ['ForwardPorts=true'] : []),
    // Docker Compose passes a container's anonymous volumes on to its replacement.
    ...(service.update?.startsFirst === true || service.job !== undefined || service.waitsForAttach
      ? []
      : ['KeepAnonymousVolumes=true']),
    ...(service.waitsForAttach ? ['WaitForAttach=true'] : []),
    ...(service.autoRemoves ? ['AutoRemove=true'] : []),
    ...updateLines(service),
    ...(project.isSpread ? spreadLines(service) : []),
  ]
}

const time = (ms: number): string => (ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`)

function fencingLines({ isFenced, fencingTimeoutMs }: ServicePlan): string[] {
  if (!isFenced) return []
  if (fencingTimeoutMs === undefined) return ['Fencing=stop']
  return ['Fencing=stop', `FencingTimeout=${time(fencingTimeoutMs)}`]
}

function volumePolicyLines(service: ServicePlan): string[] {
  // A unit file does not count the volumes that are named after their machine.
  const hasVolume = namedVolumesOf(service).some((name) => !name.includes('.Node.'))
  if (service.volumePolicy === undefined || !hasVolume) return []
  const { copies, intervalMs, failover } = service.volumePolicy
  return [
    `VolumeCopies=${copies}`,
    `VolumeCopyInterval=${time(intervalMs)}`,
    ...(failover === undefined
      ? []
      : [
          `VolumeFailoverAfter=${time(failover.afterMs)}`,
          `VolumeFailoverMaxLoss=${time(failover.maxLossMs)}`,
        ]),
  ]
}

function updateLines({ update }: ServicePlan): string[] {
  if (update === undefined) return []
  const { times } = update
  return [
    `UpdateParallelism=${update.parallelism || allAtOnce}`,
    ...(times ? [`UpdateDelay=${Math.round(times.delayMs)}ms`] : []),
    ...(times && times.monitorMs < times.delayMs
      ? [`UpdateMonitor=${Math.round(times.monitorMs)}ms`]
      : []),
    ...(update.startsFirst ? ['UpdateOrder=start-first'] : []),
    ...(update.rollsBack ? ['UpdateFailureAction=rollback'] : []),
    ...(update.ignoresErrorRate ? ['UpdateCheckErrorRate=false'] : []),
  ]
}

function spreadLines(service: ServicePlan): string[] {
  const { overlayNetworks, servicePorts, spreadLabels, replicasPerMachineMax } = service
  const networkText = ({ name, aliases }: (typeof overlayNetworks)[number]): string =>
    (aliases.length === 0 ? name : `${name}:${aliases.join()}`)
      .replaceAll('%', '%%')
      .replaceAll(/\s/g, '?')
  const isInternal = overlayNetworks.length > 0 && overlayNetworks.every((each) => each.isInternal)
  return [
    spreadLine,
    ...overlayNetworks.map((each) => `OverlayNetwork=${networkText(each)}`),
    ...(isInternal ? ['OverlayInternal=true'] : []),
    ...(overlayNetworks.length > 0 && service.hasVirtualAddress ? ['EndpointMode=vip'] : []),
    // Restart unhealthy containers, as Swarm does. Services without a restart policy are exempt, because they might be
    // jobs that must not run twice.
    ...(service.restart.policy === 'no' ? [] : ['RestartUnhealthy=true']),
    ...servicePorts.map((port) => `ServicePort=${port}`),
    ...(service.hosts ?? []).map((host) => `ServiceHost=${host}`),
    ...(service.clusterSocket === undefined ? [] : [`ClusterSocket=${service.clusterSocket}`]),
    // As in Swarm, the replicas go to different machines even if one machine is emptier than the others.
    ...[...spreadLabels, ...(service.replicas === 'global' ? [] : [eachMachine])].map(
      (label) => `Spread=${label}`,
    ),
    ...(replicasPerMachineMax === undefined ? [] : [`MaxPerMachine=${replicasPerMachineMax}`]),
  ]
}

function flagText({ name, value }: Flag, { replicas }: ServicePlan): string {
  if (value === undefined) return `--${name}`
  // A global unit has no instance name.
  const specifierOf = (_all: string, field: string): string =>
    replicas === 'global' && field === 'Task.Name' ? '%p' : (swarmTemplateSpecifiers[field] ?? '')
  const text = quoteWord(value)
  return `--${name} ${flagsWithSwarmTemplates.has(name) ? text.replaceAll(swarmTemplatePattern, specifierOf) : text}`
}

/** Quotes a word so that systemd's command-line parsing returns it unchanged. */
export function quoteWord(word: string): string {
  const literal = word.replaceAll('%', '%%').replaceAll('$', '$$$$')
  if (
    /^[\w@%+=:,./-]+$/.test(
      literal.replaceAll(swarmTemplatePattern, (all) => (/\s/.test(all) ? ' ' : 'x')),
    )
  )
    return literal
  const escaped = literal
    .replaceAll(/["\\]/g, '\\$&')
    .replaceAll('\n', '\\n')
    .replaceAll(
      /[\p{Cc}\u2028\u2029]/gu,
      (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`,
    )
  return `"${escaped}"`
}
