/** Writes the unit file of a service. All instances of the service have this file. */
import {
  type BlobMountPlan,
  type BuildPlan,
  type Flag,
  joinFields,
  type ProjectPlan,
  type SecretPlan,
  type ServicePlan,
  templateFlags,
  templatePattern,
  templateSpecifiers,
} from './plan.ts'

/** The results of the uploads and builds, and what only the cluster knows. */
export interface Resolved {
  digestOf(mount: BlobMountPlan): string
  /** The name under which the cluster stores this value of the secret. */
  secretNameOf(secret: SecretPlan): string
  imageOf(build: BuildPlan): string
  machineIdOf(nameOrId: string): string
}

/** For checking and showing a unit file without a cluster. */
export const placeholders: Resolved = {
  digestOf: () => '0'.repeat(64),
  secretNameOf: ({ name }) => name,
  imageOf: () => 'image-to-be-built',
  machineIdOf: () => '0'.repeat(32),
}

/**
 * The file does not depend on the number of replicas, so that scaling restarts no container. It changes whenever a
 * container has to be replaced.
 */
export function unitFileOf(project: ProjectPlan, service: ServicePlan, resolved: Resolved): string {
  const sections = {
    Unit: unitSection(project, service),
    Service: serviceSection(service, resolved),
    'X-Fleet': placementSection(project, service, resolved),
    'X-Compose': [`Project=${project.name}`, `Service=${service.name}`],
  }
  return Object.entries(sections)
    .map(([name, lines]) => `[${name}]\n${lines.map((line) => `${line}\n`).join('')}`)
    .join('\n')
}

/** Whether `after` creates a network of `before` with other settings. All containers must leave that network first. */
export function changesNetwork(before: string, after: string): boolean {
  const networksOf = (file: string) =>
    file.matchAll(/^ExecStartPre=\/\S+ network create.* (\S+)$/gm)
  const earlier = new Map(networksOf(before).map(([line, name]) => [name, line]))
  return networksOf(after).some(([line, name]) => (earlier.get(name) ?? line) !== line)
}

function unitSection(project: ProjectPlan, { name, restart, dependencies }: ServicePlan): string[] {
  const bound = new Set(dependencies.flatMap(({ service, isBound }) => (isBound ? service : [])))
  const { attemptsMax } = restart
  return [
    `Description=Service ${name} of the project ${project.name}`,
    ...[...bound].map((other) => `BindsTo=${project.name}-${other}@1.service`),
    // Docker restarts a container for ever, and many services rely on that while their database starts.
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
    ...flags.map(flagText),
    [imageName, ...command].map(quote).join(' '),
  ]
  return [
    `Restart=${restart.policy}`,
    ...(restart.delayMs === undefined ? [] : [`RestartSec=${Math.round(restart.delayMs)}ms`]),
    // 0 would mean no limit.
    `TimeoutStopSec=${stopTimeoutSeconds === 0 ? '1ms' : stopTimeoutSeconds}`,
    ...networks.map(
      ({ words, isShared }) =>
        `ExecStartPre=${isShared ? '-' : ''}/usr/bin/docker network create ${words.map(quote).join(' ')}`,
    ),
    `ExecStart=${run.join(' \\\n  ')}`,
  ]
}

function placementSection(
  project: ProjectPlan,
  service: ServicePlan,
  resolved: Resolved,
): string[] {
  const { replicas, labels, machine, dependencies, reservedCpus, update } = service
  const conditions = dependencies.map(({ service: name, kind }) => {
    const isGlobal = project.services.find((each) => each.name === name)?.replicas === 'global'
    return `DependsOn=${project.name}-${name}${isGlobal ? '' : '@'}.service:${kind}`
  })
  // A global unit that may run on only one machine is an ordinary unit there.
  const everywhere = machine === undefined ? ['Global=true'] : []
  return [
    ...(replicas === 'global' ? everywhere : [`Group=${project.group}`]),
    ...(machine === undefined ? [] : [`MachineID=${resolved.machineIdOf(machine)}`]),
    ...[...labels].map(
      ([label, value]) => `MachineMetadata="${`${label}=${value}`.replaceAll('%', '%%')}"`,
    ),
    ...(reservedCpus === undefined ? [] : [`Cpus=${reservedCpus}`]),
    ...new Set(conditions),
    ...(update === undefined || update.parallelism === 0
      ? []
      : [`UpdateParallelism=${update.parallelism}`, `UpdateDelay=${Math.round(update.delayMs)}ms`]),
  ]
}

function flagText({ name, value }: Flag): string {
  if (value === undefined) return `--${name}`
  const specifierOf = (_all: string, template: string): string => templateSpecifiers[template] ?? ''
  const text = quote(value)
  return `--${name} ${templateFlags.has(name) ? text.replaceAll(templatePattern, specifierOf) : text}`
}

/** Writes a word so that systemd's rules for command lines give it back unchanged. */
function quote(word: string): string {
  const literal = word.replaceAll('%', '%%').replaceAll('$', '$$$$')
  if (
    /^[\w@%+=:,./-]+$/.test(
      literal.replaceAll(templatePattern, (all) => (/\s/.test(all) ? ' ' : 'x')),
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
