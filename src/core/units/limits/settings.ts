/**
 * Says for every key of unit files, every flag of `docker run` and every key of Compose whether a limited token may use
 * it, and why. A setting without a row is refused, and fails `test/core/units/limits/settings.test.ts`.
 *
 * Before you add a row, ask what the setting does to other units: also later, to instances that do not exist yet, and
 * through features that read it. `core/trust/token-limits.ts` enforces the rows.
 *
 * The CLI translates a Compose file itself, so a key of Compose is also checked as the flags and keys that it becomes.
 */
import { ignoredKeys } from '../sections/ignored-keys.ts'
import type { UnitUses } from './uses.ts'

/**
 * Which limited tokens may use a setting.
 * - `project`: only a token for a project.
 * - `privileged`: some or all values need the permission `privileged`. `privileged-settings.ts` finds them.
 */
export type Audience = 'all' | 'project' | 'privileged' | 'nobody'

/** Which values they may use. */
export type Restriction =
  /** The names or patterns must belong to the token. */
  | {
      readonly kind: 'unit' | 'volume' | 'network' | 'group' | 'project'
      readonly namesIn: (uses: UnitUses) => readonly string[]
    }
  | { readonly kind: 'read-only-blobs' | 'default-priority' | 'no-ports-in-jobs' }
  /** The check needs the cluster's records, so the file that `by` names makes it. The row only points there. */
  | { readonly kind: 'records'; readonly by: string }

export interface SettingRow {
  readonly who: Audience
  readonly only?: readonly Restriction[]
  readonly why: string
  /** `Section.Key`. In all three lists, spaces separate the entries, and `a.{b,c}` stands for `a.b a.c`. */
  readonly keys?: string
  readonly flags?: string
  /**
   * A path begins in a service, or with `/` at the top level. `*` is a name that the author chooses, and the items of a
   * list have the path of the list. A path also stands for everything below it, unless a longer path begins with it.
   */
  readonly compose?: string
}

type NamesIn = (uses: UnitUses) => readonly string[]
const own = (kind: Extract<Restriction, { namesIn: NamesIn }>['kind'], namesIn: NamesIn) => ({
  kind,
  namesIn,
})
const checkedBy = (by: string) => ({ kind: 'records', by }) as const
const notTaken = checkedBy('core/trust/neighbours.ts')

const ownNetworks = [own('network', (uses) => uses.networks), notTaken]

export const settingRows: readonly SettingRow[] = [
  // Settings that name other units.
  {
    who: 'all',
    only: [own('unit', (uses) => uses.rules.machineOf)],
    why: 'the volumes of both units are then stopped, copied and moved together',
    keys: 'X-Fleet.{MachineOf,X-ConditionMachineOf}',
  },
  {
    who: 'all',
    only: [own('unit', (uses) => uses.rules.conflicts)],
    why: 'it keeps the other unit off a machine',
    keys: 'X-Fleet.{Conflicts,X-Conflicts}',
  },
  {
    who: 'all',
    only: [own('unit', (uses) => uses.rules.replaces)],
    why: 'it takes the other unit off its machine',
    keys: 'X-Fleet.Replaces',
  },
  {
    who: 'all',
    only: [own('unit', (uses) => uses.before)],
    why: 'it delays the start of the other unit',
    keys: 'Unit.Before',
  },
  {
    who: 'all',
    only: [own('unit', (uses) => uses.awaited)],
    why: 'it delays the stop of the other unit',
    keys: 'Unit.{After,Requires,BindsTo,BindTo} X-Fleet.DependsOn',
    compose: 'depends_on.*.{condition,required,restart} links',
  },
  {
    who: 'all',
    only: [own('unit', (uses) => uses.pathsOf)],
    why: 'it counts as a use of the host paths of the other unit',
    keys: 'X-Compose.PathsOf',
  },

  // Settings that name what units share.
  {
    who: 'all',
    only: [own('volume', (uses) => uses.volumes), { kind: 'read-only-blobs' }, notTaken],
    why: 'units that name the same volume or blob share its data. A path of the machine is privileged',
    flags: 'volume mount',
    compose: `/volumes.*.{name,external.name} volumes.{type,source,target,read_only,consistency}
      volumes.bind.{create_host_path,propagation,recursive,selinux} volumes.tmpfs.{mode,size}
      volumes.volume.{labels,nocopy,subpath} configs.{source,target,uid,gid,mode}
      /configs.*.{content,environment,file}`,
  },
  {
    who: 'all',
    only: ownNetworks,
    why: 'the containers of a network reach each other. The default network is open to all',
    keys: 'Service.{ExecStart,ExecStartPre,ExecStartPost,ExecStop,ExecStopPost}',
    flags: 'network',
    compose: 'network_mode /networks.*.{name,external.name}',
  },
  {
    who: 'project',
    only: ownNetworks,
    why: 'the containers of a network reach each other, on all machines',
    keys: 'X-Fleet.OverlayNetwork',
  },
  {
    who: 'all',
    only: [own('group', ({ rules }) => (rules.group === undefined ? [] : [rules.group])), notTaken],
    why: 'the units of a group, and their volumes, move together',
    keys: 'X-Fleet.Group',
  },
  {
    who: 'project',
    only: [own('project', (uses) => uses.projects)],
    why: 'a unit of a project may use its secrets',
    keys: 'X-Compose.Project',
    compose: '/name',
  },
  {
    who: 'all',
    only: [checkedBy('core/trust/secret-access.ts')],
    why: 'the container can print the secret',
    flags: 'secret',
    compose: `secrets.{source,target,uid,gid,mode} env_file.{path,format,required}
      /secrets.*.{name,file,environment,external.name} /configs.*.{name,external.name}`,
  },
  {
    who: 'all',
    only: [{ kind: 'no-ports-in-jobs' }, notTaken, checkedBy('node/workloads/hosts.ts')],
    why: 'on its machine, a published port takes the requests for a service port or for the proxy',
    flags: 'publish publish-all',
    compose: 'ports.{published,target,host_ip,protocol,mode,name,app_protocol}',
  },
  {
    who: 'project',
    only: [notTaken],
    why: 'it takes a port of all machines',
    keys: 'X-Fleet.{ServicePort,ForwardPorts}',
  },
  {
    who: 'project',
    only: [checkedBy('node/workloads/hosts.ts')],
    why: 'a host name has one owner',
    keys: 'X-Fleet.ServiceHost',
    compose: 'x-hosts',
  },
  {
    who: 'all',
    only: [notTaken],
    why: 'another unit may join the namespaces or mount the volumes of the container with this name',
    flags: 'name',
    compose: 'container_name',
  },
  {
    who: 'all',
    only: [{ kind: 'default-priority' }],
    why: 'a unit displaces those of lower priority',
    keys: 'X-Fleet.Priority',
  },
  {
    who: 'project',
    why: 'it concerns all machines, but only the units and networks of the project',
    keys: 'X-Fleet.{OrderScope,ClusterSocket,OverlayInternal,EndpointMode}',
    compose:
      'x-cluster-socket deploy.endpoint_mode x-schedule.{cron,time-zone,missed,attempts,timeout}',
  },

  // Settings that reach the machine.
  {
    who: 'privileged',
    why: 'it can reach the machine, or the containers of others',
    keys: 'Service.EnvironmentFile X-Fleet.RunAs',
    flags: `privileged cap-add security-opt device device-cgroup-rule gpus runtime cgroup-parent cgroupns ipc pid
      uts userns link volumes-from volume-driver env-file label-file log-driver log-opt storage-opt tmpfs ulimit
      oom-kill-disable oom-score-adj cpu-rt-period cpu-rt-runtime`,
    compose: `privileged cap_add security_opt devices.{source,target,permissions} device_cgroup_rules gpus runtime
      cgroup cgroup_parent ipc pid uts userns_mode volumes_from logging.{driver,options} storage_opt tmpfs
      ulimits.*.{soft,hard} oom_kill_disable oom_score_adj cpu_rt_period cpu_rt_runtime
      deploy.resources.reservations.devices networks.*.{driver_opts,ipv4_address,ipv6_address}
      pre_start.privileged post_start.privileged pre_stop.privileged /volumes.*.{driver,driver_opts}
      /networks.*.{driver,driver_opts} /networks.*.ipam.config.{subnet,gateway,ip_range,aux_addresses}`,
  },
  {
    who: 'privileged',
    why: 'a build sends requests from the network of its machine',
    compose: 'build',
  },

  // Settings that concern only the unit itself.
  {
    who: 'all',
    why: 'it configures only the container and its processes',
    keys: 'Service.Environment',
    flags: `entrypoint env label hostname domainname user workdir group-add tty interactive init read-only cap-drop
      sysctl shm-size stop-signal stop-timeout health-cmd health-interval health-timeout health-start-period
      health-retries no-healthcheck add-host dns dns-option dns-search expose detach rm platform pull`,
    compose: `image command entrypoint environment labels label_file deploy.labels hostname domainname user
      working_dir group_add tty stdin_open init read_only cap_drop sysctls shm_size stop_signal stop_grace_period
      healthcheck.{test,disable,interval,timeout,retries,start_period,start_interval} extra_hosts dns dns_opt
      dns_search expose platform pull_policy pre_start.{command,environment,user,working_dir,image,per_replica}
      post_start.{command,environment,user,working_dir} pre_stop.{command,environment,user,working_dir}`,
  },
  {
    who: 'all',
    why: 'it applies only within a network that the unit may join',
    flags: 'network-alias ip ip6 link-local-ip mac-address',
    compose: `mac_address networks.*.{aliases,priority}
      /networks.*.{internal,attachable,labels,enable_ipv4,enable_ipv6,ipam.driver}`,
  },
  {
    who: 'all',
    why: 'it limits or reserves resources, and tokens have no quotas',
    keys: 'X-Fleet.{Memory,Cpus}',
    flags: `memory memory-reservation memory-swap memory-swappiness kernel-memory pids-limit cpus cpu-shares
      cpu-period cpu-quota cpuset-cpus cpuset-mems blkio-weight blkio-weight-device device-read-bps
      device-write-bps device-read-iops device-write-iops`,
    compose: `mem_limit mem_reservation memswap_limit mem_swappiness pids_limit cpus cpu_shares cpu_period cpu_quota
      cpuset blkio_config.{weight,weight_device,device_read_bps,device_write_bps,device_read_iops,device_write_iops}
      deploy.resources.limits.{cpus,memory,pids} deploy.resources.reservations.{cpus,memory}`,
  },
  {
    who: 'all',
    why: "it chooses among the machines that the token's own limits allow",
    keys: `X-Fleet.{MachineID,X-ConditionMachineID,MachineMetadata,X-ConditionMachineMetadata,Global}
      X-Fleet.{ExcludeMachineID,ExcludeMetadata,Spread,Prefer,Strategy,MaxPerMachine,SharedPaths,DisposablePaths}`,
    compose: `scale deploy.{mode,replicas} deploy.placement.{constraints,max_replicas_per_node,preferences.spread}
      x-shared-paths x-disposable-paths`,
  },
  {
    who: 'all',
    why: 'it decides when the containers of this service start, stop and are replaced',
    keys: `Unit.{StartLimitBurst,StartLimitIntervalSec,StartLimitInterval}
      Service.{Restart,RestartSec,TimeoutSec,TimeoutStartSec,TimeoutStopSec,KillMode,Type,RemainAfterExit}
      Service.{StartLimitBurst,StartLimitInterval} X-Compose.Mode
      X-Fleet.{UpdateParallelism,UpdateDelay,UpdateMonitor,UpdateOrder,UpdateFailureAction,UpdateCheckErrorRate,MinAvailable}
      X-Fleet.{Fencing,FencingTimeout,FencingGrace,KeepAnonymousVolumes,RestartUnhealthy,WaitForAttach,AutoRemove}`,
    compose: `restart deploy.restart_policy.{condition,delay,max_attempts,window} x-fencing /x-fencing
      deploy.update_config.{parallelism,delay,monitor,order,failure_action,max_failure_ratio,x-check-error-rate}`,
  },
  {
    who: 'all',
    why: "it applies to the volumes that stay with the unit, which are all the token's own",
    keys: 'X-Fleet.{VolumeCopies,VolumeCopyInterval,VolumeFailoverAfter,VolumeFailoverMaxLoss}',
    compose: '/volumes.*.{x-copies,x-copy-interval,x-failover.after,x-failover.max-loss}',
  },

  // Settings without an effect of their own.
  {
    who: 'all',
    why: 'it becomes a part of the "docker run" line, whose flags have their own rows',
    keys: `Container.{Image,Exec,Entrypoint,PodmanArgs,User,Group,AddCapability,AddDevice,AddHost,AppArmor}
      Container.{ContainerName,Cpus,DNS,DNSOption,DNSSearch,DropCapability,Environment,EnvironmentFile}
      Container.{ExposeHostPort,GroupAdd,HealthCmd,HealthInterval,HealthRetries,HealthStartPeriod,HealthTimeout}
      Container.{HostName,IP,IP6,Label,LogDriver,LogOpt,Memory,Mount,Network,NetworkAlias,NoNewPrivileges}
      Container.{PidsLimit,PublishPort,Pull,ReadOnly,RunInit,SeccompProfile,Secret,SecurityLabelDisable}
      Container.{SecurityLabelFileType,SecurityLabelLevel,SecurityLabelType,ShmSize,StopSignal,StopTimeout}
      Container.{Sysctl,Tmpfs,Ulimit,UserNS,Volume,WorkingDir}`,
  },
  {
    who: 'all',
    why: 'it only puts the project together, from the files that the client has',
    compose: 'extends.{file,service} profiles /include.{path,env_file,project_directory}',
  },
  {
    who: 'all',
    why: 'the cluster writes it into the file of an instance, and refuses it in a submitted file',
    keys: 'X-JobInstance.{Job,Id,Attempt,Batch,TimeoutMs,Rows}',
  },
  {
    who: 'all',
    why: 'it describes the unit or its own objects, or has no effect',
    keys: `Unit.{Description,Documentation,Wants} Install.{WantedBy,RequiredBy,Also,Alias} X-Compose.Service
      ${Object.entries(ignoredKeys)
        .map(([section, keys]) => `${section}.{${keys.join()}}`)
        .join(' ')}`,
    compose: `/version /models /volumes.*.labels /secrets.*.{labels,template_driver}
      /configs.*.{labels,template_driver} /networks.*.ipam.options annotations attach cpu_count cpu_percent
      credential_spec deploy.rollback_config develop external_links isolation pull_refresh_after
      networks.*.{gw_priority,interface_name,link_local_ips,mac_address}`,
  },
  {
    who: 'all',
    why: 'Jangada accepts only the value that asks for nothing',
    compose: 'models use_api_socket deploy.resources.reservations.generic_resources',
  },
  {
    who: 'nobody',
    why: 'Jangada does not support it',
    flags: 'restart attach sig-proxy detach-keys cidfile help isolation disable-content-trust',
    compose: 'provider volumes.image /secrets.*.{driver,driver_opts}',
  },
]

export type SettingKind = 'keys' | 'flags' | 'compose'

/** The entries of one list of a row. */
export const settingsOf = (row: SettingRow, kind: SettingKind): readonly string[] =>
  (row[kind]?.match(/\S+/g) ?? []).flatMap((entry) => {
    const [start = '', choices = ''] = entry.split(/[{}]/)
    return choices.split(',').map((choice) => `${start}${choice}`)
  })

const rowsByKind = new Map<SettingKind, ReadonlyMap<string, SettingRow>>()

/** The row of each setting of this kind. */
export function rowsOf(kind: SettingKind): ReadonlyMap<string, SettingRow> {
  const known = rowsByKind.get(kind)
  if (known !== undefined) return known
  const rows = new Map<string, SettingRow>()
  for (const row of settingRows) {
    for (const setting of settingsOf(row, kind)) rows.set(setting, row)
  }
  rowsByKind.set(kind, rows)
  return rows
}
