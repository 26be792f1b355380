/**
 * Prepares a simulated machine (a host of the rack) with stub programs and stub images, and collects what a user can
 * observe on it.
 *
 * A host is not a sandbox, so read the units before you run them. The test takes some precautions: units have no
 * capabilities for the computer's disks and kernel, harmful programs are stubs, and containers run only the stub image.
 */
import path from 'node:path'
import { engineSocket } from '../../rack/host/engine.ts'
import type { Rack } from '../../rack/rack.ts'
import { requestSocket, requestTimeoutMs } from '../../rack/host/socket.ts'
import { orUndefined } from '../../rack/until.ts'
import { readHostFile, waitFor } from '../scenarios/rack-fixture.ts'
import type { Case } from './fleet-cases.ts'
import { replaceDefaultHostname } from '../support/default-hostname.ts'

export const host = 'n1'
const registryPort = '5999'
const engineSettingsFile = '/etc/docker/daemon.json'
/** A `sleep` longer than this counts as the pause in an endless loop, not as a startup step. */
const shortSleepSecondsMax = 15

/** These programs are stubs even if the computer has them. */
const stubbedPrograms = `etcdctl fleetctl curl wget ping ncat nc jq ifconfig journalctl systemctl sudo mount
  mkfs mkfs.ext4 mkfs.btrfs wipefs dd fallocate mkswap losetup swapon swapoff modprobe insmod sysctl iptables
  reboot shutdown rm chmod chown touch mkdir sleep echo printf`

/** A stub that records its calls. For the host's own services and the test's commands, it runs the original program. */
const stubProgram = `#!/bin/bash
name=\${0##*/} unit=
[[ $(</proc/self/cgroup) =~ /([^/]+[.](service|mount))($|[[:space:]]) ]] && unit=\${BASH_REMATCH[1]}
case $unit in
'' | docker.service | containerd.service | jangada* | stub-registry.service) exec -a "$name" "/opt/original/$name" "$@" ;;
esac
if [ "$name" = systemd-docker ]; then systemd-notify --ready; exec docker "$@"; fi
printf -v call ' %q' "$name" "$@"
echo "$unit$call" >>/run/corpus/calls
case "$name $*" in
mkdir* | sleep* | echo* | printf*) exec -a "$name" "/opt/original/$name" "$@" ;;
mount*) [[ $unit != *.mount ]] || exec busybox mount -t tmpfs tmpfs "$2" ;;
etcdctl*watch* | journalctl*' -f'*) exec busybox sleep 100000 ;;
etcdctl*'get '*) echo stub ;;
ifconfig*) echo '        inet 127.0.0.1  netmask 255.0.0.0' ;;
ping*) echo '64 bytes from 127.0.0.1' ;;
'losetup -j'*) echo '/dev/stub: []' ;;
jq* | ncat*--ssl*) exec cat ;;
esac
if grep -qxF "$0" /run/corpus/daemons; then exec busybox sleep 100000; fi
`

/**
 * Drops all capabilities of every container. The stub image needs none. This also makes `--privileged` work on a
 * computer that lacks some capabilities.
 */
const runcWrapper = `#!/bin/sh
for word; do
  case $previous in
  --bundle) sed -i 's/"capabilities":{[^}]*}/"capabilities":{}/' "$word/config.json" ;;
  --process) sed -i 's/"capabilities":{[^}]*}/"capabilities":{}/' "$word" ;;
  esac
  previous=$word
done
exec /opt/original/runc "$@"
`

/** $0 is the address of the registry, and the arguments are the programs to replace. */
const installStubs = String.raw`
[ "$(stat -f -c %T /usr/bin)" = overlayfs ]
mkdir -p /opt/original /opt/bin /run/corpus /etc/systemd/system/docker.service.d
chmod 755 /opt/stub /opt/runc
cp -L /usr/sbin/runc /opt/original; ln -sf /opt/runc /usr/sbin/runc; ln -sf /opt/runc /usr/bin/runc
useradd --create-home --groups docker core
rm /dev/loop*
# The engine looks up each registry. The lookup must fail at once, and not after a timeout.
rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf
printf '[Service]\nEnvironment=HTTP_PROXY=%s HTTPS_PROXY=%s\n' $0 $0 >/etc/systemd/system/docker.service.d/proxy.conf
systemctl daemon-reload
for name; do
  for file in /usr/bin/$name /usr/sbin/$name; do
    if [ -e $file ]; then cp -L $file /opt/original/$name; fi
  done
  ln -sf /opt/stub /usr/bin/$name; ln -sf /opt/stub /usr/sbin/$name
done
`

const restrictions = `[Service]
CapabilityBoundingSet=~CAP_SYS_ADMIN CAP_SYS_MODULE CAP_SYS_RAWIO CAP_SYS_BOOT CAP_SYS_TIME CAP_MKNOD
`

export async function prepareHost(rack: Rack, cases: readonly Case[]): Promise<void> {
  const registry = `http://127.0.0.1:${registryPort}`
  const server = path.join(import.meta.dirname, 'stub-registry.ts')
  await rack.startService(host, 'stub-registry', [
    process.execPath,
    server,
    registryPort,
    '/run/image',
  ])
  await waitFor(rack, 'the registry listens', () =>
    rack.sh(host, ['bash', '-c', `: >/dev/tcp/127.0.0.1/${registryPort}`]),
  )
  const install = [
    writeFileCommands('/opt/stub', stubProgram),
    writeFileCommands('/opt/runc', runcWrapper),
    installStubs,
  ]
  await rack.sh(host, ['sh', '-ec', install.join('\n'), registry, ...stubbedPrograms.split(/\s+/)])
  const settings = JSON.stringify({
    ...(JSON.parse(await readHostFile(rack, host, engineSettingsFile)) as object),
    'registry-mirrors': [registry],
    'insecure-registries': [...new Set(cases.flatMap(({ registries }) => registries))],
  })
  const restart = `${writeFileCommands(engineSettingsFile, settings)}; systemctl restart docker`
  await rack.sh(host, ['sh', '-ec', restart])
}

/** Returns shell commands that write a file. */
export const writeFileCommands = (file: string, text: string): string =>
  `busybox mkdir -p '${path.dirname(file)}'; printf %s '${text.replaceAll("'", `'\\''`)}' >'${file}'`

const mountUnit = (name: string): string =>
  `[Mount]\nWhat=tmpfs\nWhere=/${name.replace('.mount', '').replaceAll('-', '/')}\n`

/** Gives the host the programs, mounts and files of a case. `environment` is added to /etc/environment. */
export async function prepareCase(rack: Rack, given: Case, environment: string): Promise<void> {
  const script = [
    writeFileCommands('/run/corpus/daemons', given.daemons.join('\n')),
    ': >/run/corpus/calls; busybox chmod 666 /run/corpus/calls',
    ...given.programs.map(
      (file) => `[ -e ${file} ] || { mkdir -p ${path.dirname(file)}; ln -s /opt/stub ${file}; }`,
    ),
    ...given.environmentFiles.map((file) => writeFileCommands(file, given.variables)),
    writeFileCommands('/etc/environment', given.variables + environment),
    ...given.machineUnits
      .filter((name) => name.endsWith('.mount'))
      .map((name) => writeFileCommands(`/etc/systemd/system/${name}`, mountUnit(name))),
    ...given.units.map(({ name }) =>
      writeFileCommands(`/etc/systemd/system/${name}.d/x.conf`, restrictions),
    ),
  ]
  await rack.sh(host, ['sh', '-e'], { input: script.join('\n') })
}

export interface HostView {
  /**
   * The unit's distinct stub calls, the unit's running stub processes, and the settings of each running container.
   */
  readonly facts: readonly string[]
  /** A command of the case has not finished yet, or its container has not started. */
  readonly isBusy: boolean
}

export async function viewHost(rack: Rack, given: Case, unit: string): Promise<HostView> {
  const processes = (await rack.sh(host, ['ps', '-eww', '-o', 'unit:200=,args=']))
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .filter(([owner]) => given.units.some(({ name }) => name === owner))
  const containers = await runningContainers(rack)
  const calls = (await readHostFile(rack, host, '/run/corpus/calls'))
    .split('\n')
    .flatMap((line) => (line.startsWith(`${unit} `) ? `call${line.slice(unit.length)}` : []))
  const commands = processes.map(([, program = '', ...words]) =>
    [path.basename(program), ...words].join(' '),
  )
  const clients = commands.filter((command) => /^docker (run|start) /.test(command))
  const attached = containers.filter(({ Config }) => Config.Labels?.['jangada.unit'] === undefined)
  const isStep = (command: string): boolean =>
    /^docker (?!run|start|logs|wait|events)|^bash \//.test(command) ||
    Number(/^sleep (\d+)$/.exec(command)?.[1]) <= shortSleepSecondsMax
  // A container unit has no shell and no docker client, so only the processes of stubs are compared.
  const daemons = processes
    .flatMap(([owner, ...words]) => (owner === unit ? `process ${words.join(' ')}` : []))
    .filter((fact) => /^process (busybox )?sleep /.test(fact))
  return {
    // Sort the facts, because the engine lists mounts in a random order.
    facts: [...new Set(calls), ...daemons, ...containers.flatMap(factsOf)].toSorted(),
    isBusy: commands.some(isStep) || clients.length > attached.length,
  }
}

interface Container {
  readonly Id: string
  readonly Config: Readonly<Record<string, unknown>> & {
    readonly Image: string
    readonly Hostname: string
    readonly Env: readonly string[]
    readonly Labels: Readonly<Record<string, string>> | null
  }
  readonly HostConfig: Readonly<Record<string, unknown>> & {
    readonly NetworkMode: string
    readonly Links: readonly string[] | null
    readonly PortBindings: Readonly<Record<string, readonly object[]>> | null
  }
  readonly Mounts: readonly { Name?: string; Source: string; Destination: string; RW: boolean }[]
}

async function runningContainers(rack: Rack): Promise<readonly Container[]> {
  const socket = engineSocket(await rack.initPid(host))
  const get = async <T>(url: string): Promise<T> =>
    JSON.parse(
      await requestSocket(socket, { method: 'GET', path: url, timeoutMs: requestTimeoutMs }),
    )
  const listed = await get<readonly { Id: string }[]>('/containers/json')
  const all = await Promise.all(
    listed.map(({ Id }) => orUndefined(get<Container>(`/containers/${Id}/json`))),
  )
  return all.filter((container) => container !== undefined)
}

const configKeys = ['Cmd', 'Entrypoint', 'User', 'WorkingDir', 'Tty', 'OpenStdin']
const hostConfigKeys = ['Privileged', 'PublishAllPorts', 'CapAdd', 'Dns', 'Memory', 'PidMode']

/**
 * Describes a container's settings. Omits the name and the labels, because the agent chooses them. Also omits the
 * variables that the agent adds.
 */
function factsOf({ Id, Config, HostConfig, Mounts }: Container): readonly string[] {
  const settings = [
    ...configKeys.map((key) => [key, Config[key]] as const),
    ...hostConfigKeys.map((key) => [key, HostConfig[key]] as const),
  ]
  return [
    'runs',
    `network ${HostConfig.NetworkMode.replace('default', 'bridge').replace(/:.*/, '')}`,
    ...(Id.startsWith(replaceDefaultHostname(Config.Hostname, Config.Labels, Id))
      ? []
      : [`hostname ${Config.Hostname}`]),
    ...settings
      .filter(([, value]) => (Array.isArray(value) ? value.length > 0 : Boolean(value)))
      .map(([key, value]) => `${key} ${JSON.stringify(value)}`),
    ...Config.Env.filter((entry) => !entry.startsWith('JANGADA_')).map((entry) => `env ${entry}`),
    ...Object.entries(HostConfig.PortBindings ?? {}).map((port) => `port ${JSON.stringify(port)}`),
    ...(HostConfig.Links ?? []).map((link) => `link ${path.basename(link)}`),
    ...Mounts.map(({ Name, Source, Destination, RW }) => {
      const source = Name?.replace(/^[\da-f]{64}$/, 'anonymous') ?? Source
      return `mount ${source}:${Destination}:${RW ? 'rw' : 'ro'}`
    }),
  ].map((fact) => `container ${Config.Image}: ${fact}`)
}
