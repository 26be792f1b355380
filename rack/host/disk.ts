/**
 * The directory that acts as a host's disk and survives power cuts. `boot.ts` mounts its parts.
 * A host is a simulated machine of the rack, a test cluster. "The computer" is the real machine that runs the rack.
 *
 * | in the directory | in the host |
 * |---|---|
 * | `layers` | the changes to the computer's files |
 * | `files` | copied to `/` at each boot |
 * | `units` | `/lib/systemd/system` |
 * | `etc-systemd`, `etc-docker` | `/etc/systemd`, `/etc/docker` |
 * | `docker`, `containerd`, `jangada` | in `/var/lib` |
 * | `journal` | `/var/log/journal` |
 * | `wake-on-lan` | the setting that `ethtool` shows for `eth0` |
 * | the targets of the links in `shared` | at the same paths, without an overlay |
 * | the target of the link `binary` | `/usr/local/bin/jangada` |
 */
import { mkdir, readFile, readdir, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { embeddedAsset } from '../../src/platform/assets.ts'
import { hostBootScript } from './boot.ts'
import { containerBridge, rackPaths } from '../names.ts'
import type { HostSpec, RackSpec } from '../spec.ts'
import { restartAlways } from './systemd.ts'

/** Contents by relative path. */
type Files = Readonly<Record<string, string | Uint8Array>>

export const bootScriptFile = 'boot.sh'
/**
 * A file in a host's directory with extra settings for the host's Docker engine, in the format of `daemon.json`.
 * These settings are added to the ones that all engines share.
 */
export const extraDaemonSettingsFile = 'own-daemon.json'

/** Writes the host's configuration, before each boot. The host's data is not changed. */
export async function prepareDisk(rack: RackSpec, host: HostSpec): Promise<void> {
  const directory = rackPaths(rack.stateDir).host(host.name)
  const at = (name: string): string => path.join(directory, name)
  for (const name of ['shared', 'binary']) await rm(at(name), { recursive: true, force: true })
  for (const name of ['shared', 'docker', 'containerd', 'jangada', 'journal']) {
    await mkdir(at(name), { recursive: true })
  }
  const extraSettings = await readFile(at(extraDaemonSettingsFile), 'utf8').catch(() => '{}')
  const units = { ...(await readPackagedUnits()), ...rackUnits() }
  await Promise.all([
    writeFiles(at('files'), systemFiles(rack, host)),
    writeFiles(at('units'), units),
    writeFiles(directory, {
      [bootScriptFile]: hostBootScript,
      product_uuid: `${host.uuid}\n`,
      'etc-docker/daemon.json': daemonSettings(host, extraSettings),
      'etc-systemd/journald.conf': journalSettings,
    }),
  ])
  await writeFile(rackPaths(rack.stateDir).wakeOnLan(host.name), 'd\n')
  await symlink(await realpath(rack.stateDir), at('shared/state'))
  if (canShare(process.cwd())) await symlink(process.cwd(), at('shared/work'))
  if (rack.binary !== undefined) await symlink(await realpath(rack.binary), at('binary'))
}

async function writeFiles(directory: string, files: Files): Promise<void> {
  await Promise.all(
    Object.entries(files).map(async ([name, content]) => {
      const file = path.join(directory, name)
      await mkdir(path.dirname(file), { recursive: true })
      await writeFile(file, content)
    }),
  )
}

/**
 * Whether hosts may bind-mount the working directory instead of seeing it through overlayfs. Users edit files there,
 * and overlayfs does not notice when a file in its lower layer is replaced. Directories that a host needs for itself
 * are never shared.
 */
export const canShare = (directory: string): boolean =>
  !/^\/(dev|etc|proc|run|sys)(\/|$)/.test(directory) &&
  !/^\/(|opt|tmp|usr|usr\/(lib|local|local\/bin)|var|var\/(lib|lib\/dbus|log))$/.test(directory)

/**
 * systemd 252 loads these kernel modules at startup, even in a container, unless they are blacklisted. Other
 * programs can still load them by name.
 */
const systemdModules = [
  'autofs4',
  'dmi-sysfs',
  'ip_tables',
  'ipv6',
  'qemu_fw_cfg',
  'unix',
  'virtio_pci',
  'virtio_rng',
  'virtiofs',
]

function systemFiles(rack: RackSpec, host: HostSpec): Files {
  // systemd derives the machine id of a virtual machine from its UUID in the same way.
  const machineId = `${host.uuid.replaceAll('-', '')}\n`
  const names = rack.hosts.map(({ address, name }) => `${address} ${name}\n`).join('')
  return {
    'etc/machine-id': machineId,
    'var/lib/dbus/machine-id': machineId,
    'etc/hostname': `${host.name}\n`,
    'etc/hosts': `127.0.0.1 localhost\n${names}`,
    // The rack does not use containerd's Kubernetes plug-in, which costs memory and start time.
    'etc/containerd/config.toml':
      'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n[debug]\nlevel = "warn"\n',
    'etc/modprobe.d/rack.conf': systemdModules.map((name) => `blacklist ${name}\n`).join(''),
    'usr/local/sbin/ethtool': ethtoolScript(rackPaths(rack.stateDir).wakeOnLan(host.name)),
    // These settings of the computer do not apply to a host.
    'etc/fstab': '',
    'etc/default/docker': '',
    'etc/default/jangada': '',
  }
}

/**
 * A virtual Ethernet link has no Wake-on-LAN. This script keeps the setting in `file`, where `wake-on-lan.ts`
 * reads it.
 */
const ethtoolScript = (file: string): string => `#!/bin/sh
file='${file.replaceAll("'", `'\\''`)}'
case "$*" in
eth0) printf 'Settings for eth0:\\n\\tSupports Wake-on: g\\n\\tWake-on: %s\\n' "$(cat "$file")" ;;
'-s eth0 wol '[gd]) echo "$4" >"$file" ;;
*) exec /usr/sbin/ethtool "$@" ;;
esac
`

const daemonSettings = (host: HostSpec, extraSettings: string): string =>
  JSON.stringify({
    'live-restore': true,
    bip: containerBridge(host.index),
    'log-level': 'warn',
    ...(JSON.parse(extraSettings) as object),
  })

/** Tests search the logs, so no line may be dropped. An empty `Audit=` leaves the kernel's auditing as it is. */
const journalSettings = `[Journal]
Storage=persistent
SystemMaxUse=256M
RateLimitIntervalSec=0
ReadKMsg=no
Audit=
`

const packagedUnitsDirectory = '/lib/systemd/system'
/**
 * These units and all targets are copied from the computer to a host. Other units and their links are not
 * copied, so neither a dependency nor a D-Bus call can start a service that acts on the computer.
 */
const packagedUnits = new Set([
  'systemd-journald.service',
  'systemd-journald.socket',
  'systemd-journald-dev-log.socket',
  'systemd-journal-flush.service',
  'dbus.service',
  'dbus.socket',
  'systemd-halt.service',
  'systemd-poweroff.service',
  'systemd-reboot.service',
  'containerd.service',
  'docker.service',
  'docker.socket',
])

async function readPackagedUnits(): Promise<Files> {
  const entries = await readdir(packagedUnitsDirectory, { withFileTypes: true })
  const units = entries
    .filter((entry) => entry.isFile())
    .filter(({ name }) => packagedUnits.has(name) || name.endsWith('.target'))
    .map(async ({ name }) => [name, await readFile(path.join(packagedUnitsDirectory, name))])
  return Object.fromEntries(await Promise.all(units))
}

const rackUnits = (): Files => ({
  'jangada.service': embeddedAsset('systemd/jangada.service'),
  'jangada-shutdown.service': embeddedAsset('systemd/jangada-shutdown.service'),
  // The unit's hardening options give the node a new /proc, which would show the computer's boot id. Newer versions of
  // systemd also mount a new /sys. So bind-mount the host's own boot id and /sys/class again.
  'jangada.service.d/rack.conf': `[Service]
BindReadOnlyPaths=/run/rack/boot_id:/proc/sys/kernel/random/boot_id /sys/class
`,
  // These mounts hide the computer's units and shutdown hooks, so a shutdown must not unmount them.
  'etc-.mount.d/rack.conf': '[Unit]\nDefaultDependencies=no\n',
  'usr-.mount.d/rack.conf': '[Unit]\nDefaultDependencies=no\n',
  'sysinit.target.d/rack.conf':
    '[Unit]\nWants=systemd-journald.service systemd-journal-flush.service\n',
  'sockets.target.d/rack.conf': '[Unit]\nWants=systemd-journald-dev-log.socket dbus.socket\n',
  'multi-user.target.d/rack.conf': '[Unit]\nWants=dbus.service containerd.service docker.service\n',
  // The watchdog would kill journald when a frozen host resumes.
  'systemd-journald.service.d/rack.conf': '[Service]\nWatchdogSec=0\n',
  // Drop the packaged unit's modprobe step. Disable the start timeout, which a busy computer could exceed.
  'containerd.service.d/rack.conf': `${restartAlways}ExecStartPre=\nTimeoutStartSec=infinity\n`,
  // A killed dockerd leaves its pid file. If another process gets the same pid, a new dockerd concludes that dockerd is
  // already running, and refuses to start.
  'docker.service.d/rack.conf': `${restartAlways}ExecStartPre=rm -f /run/docker.pid\n`,
})
