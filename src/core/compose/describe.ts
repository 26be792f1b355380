/** Describes revisions so that they can be compared. A deployed service gets the keys of Compose, one in each line. */
import { withBuildIds } from '../../base/units/blobs.ts'

/** For the flags of `docker run` and the keys of the unit file. Other flags only lose their dashes. */
const composeKeys: Readonly<Record<string, string>> = {
  env: 'environment',
  label: 'labels',
  publish: 'ports',
  volume: 'volumes',
  mount: 'volumes',
  secret: 'secrets',
  network: 'networks',
  workdir: 'working_dir',
  'add-host': 'extra_hosts',
  pull: 'pull_policy',
  'log-opt': 'logging.options',
  'health-cmd': 'healthcheck.test',
  Restart: 'restart',
  RestartSec: 'deploy.restart_policy.delay',
  TimeoutStopSec: 'stop_grace_period',
  ExecStartPre: 'networks',
  ExecStartPost: 'post_start',
  ExecStop: 'pre_stop',
  OverlayNetwork: 'networks',
  EndpointMode: 'deploy.endpoint_mode',
  ServicePort: 'ports',
  ServiceHost: 'x-hosts',
  FencingTimeout: 'x-fencing.after',
  VolumeCopies: 'x-copies',
  VolumeCopyInterval: 'x-copy-interval',
  VolumeFailoverAfter: 'x-failover.after',
  VolumeFailoverMaxLoss: 'x-failover.max-loss',
  DependsOn: 'depends_on',
  MachineID: 'deploy.placement.constraints',
  MachineMetadata: 'deploy.placement.constraints',
  ExcludeMachineID: 'deploy.placement.constraints',
  ExcludeMetadata: 'deploy.placement.constraints',
  MaxPerMachine: 'deploy.placement.max_replicas_per_node',
  Cpus: 'deploy.resources.reservations.cpus',
  UpdateParallelism: 'deploy.update_config.parallelism',
  UpdateDelay: 'deploy.update_config.delay',
  UpdateMonitor: 'deploy.update_config.monitor',
  UpdateOrder: 'deploy.update_config.order',
  UpdateFailureAction: 'deploy.update_config.failure_action',
  UpdateCheckErrorRate: 'deploy.update_config.x-check-error-rate',
}

export const composeKeyOf = (name: string): string | undefined =>
  Object.hasOwn(composeKeys, name) ? composeKeys[name] : undefined

/** Lines that say nothing about the settings of a service. */
const boilerplate =
  /^(?:$|\[|(?:Description|Project|Service|KeepAnonymousVolumes|TimeoutStartSec)=|StartLimitIntervalSec=0|ExecStart=\S+ run \\$| {2}--(?:name |label com\.docker\.compose\.))/

interface Service {
  readonly name: string
  readonly file: string
  readonly replicas: number | 'global'
  readonly canary?: { readonly replicas: number }
  readonly schedule?: object
}

/** The texts of a revision by their titles. A revision with one part needs no title. */
export type RevisionParts = ReadonlyMap<string, string>

/** The last line of a revision that has recorded its image. In a unit file, it is a comment. */
const digestLine = (digest: string | undefined): string =>
  digest === undefined ? '' : `# image digest: ${digest}\n`

export const partsOfUnit = (revision: {
  readonly file: string
  readonly registryDigest?: string
}): RevisionParts =>
  new Map([['', revision.file.replace(/\n?$/, '\n') + digestLine(revision.registryDigest)]])

export const partsOfProject = (revision: {
  readonly services: readonly Service[]
  readonly images: readonly { readonly service: string; readonly digest: string }[]
}): RevisionParts =>
  new Map(
    revision.services.map((each) => {
      const { digest } = { ...revision.images.find(({ service }) => service === each.name) }
      return [each.name, `${describeService(each).join('\n')}\n${digestLine(digest)}`]
    }),
  )

/** For example `automatic rollback to 3`. */
export const causeText = (entry: { readonly cause: string; readonly restores?: number }): string =>
  entry.cause.replace('-', ' ') + (entry.restores ? ` to ${entry.restores}` : '')

/** A secret appears with its stored name, which changes with its value. */
function describeService(service: Service): readonly string[] {
  const { file, replicas, canary, schedule = {} } = service
  const lines = file.split('\n').filter((line) => !boilerplate.test(line))
  return [
    replicas === 'global' ? 'deploy.mode: global' : `deploy.replicas: ${replicas}`,
    ...(canary ? [`canaries: ${canary.replicas}`] : []),
    ...Object.entries(schedule).map(([key, value]) => `x-schedule.${key}: ${value}`),
    ...lines.flatMap((line) => describeLine(line.replaceAll('%%', '%'))).map(withBuildIds),
  ]
}

const unescape = (_all: string, quoted: string): string => quoted.replaceAll(/\\(["\\])/g, '$1')

/** `unitFileOf` writes each flag into a line of its own, and then a line with the image and the command. */
function describeLine(line: string): readonly string[] {
  const preStart = /^ExecStartPre=\S+ run --rm --volumes-from \S+ (.*)$/.exec(line)?.[1]
  if (preStart !== undefined) return [`pre_start: ${preStart}`]
  const [, key, value = 'true'] =
    /^ {2}--([^\s=]+)(?:[ =](.*))? \\$/.exec(line) ?? /^(\w+)=(.*)$/.exec(line) ?? []
  if (key !== undefined) {
    const name = composeKeyOf(key)
    const text = value
      .replace(/^\S+docker (?:network create|exec) /, '')
      .replace(/^"(.*)"$/, unescape)
    return [`${name ?? key.replace(/^health-/, 'healthcheck.').replaceAll('-', '_')}: ${text}`]
  }
  const [, image, command] = /^ {2}(\S+)(?: (.*))?$/.exec(line) ?? []
  if (image === undefined) return [line]
  return [`image: ${image}`, ...(command === undefined ? [] : [`command: ${command}`])]
}
