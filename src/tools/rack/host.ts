/**
 * One host of the rack: a set of namespaces with its own engine. A host consists only of processes, so
 * killing its PID 1 works like a power cut and leaves nothing behind.
 */
import { randomBytes } from 'node:crypto'
import { access, mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import {
  type CgroupLayout,
  cgroupDirs,
  createCgroups,
  hierarchyArguments,
  innerCgroupDirs,
  withCgroups,
  moveToInnerCgroups,
  enableControllers,
  processesIn,
} from './cgroups.ts'
import { type EngineInfo, engineInfo } from './engine.ts'
import { hostInitScript } from './host-init.ts'
import { tail } from './logs.ts'
import { cgroupName, containerBridge, rackPaths } from './names.ts'
import { plugHost } from './network.ts'
import type { ProcessRef, RunOptions, RunResult } from './processes.ts'
import { isAlive, processRef, run, startDetached } from './processes.ts'
import { type HostSpec, type RackSpec, writeBoot } from './spec.ts'
import { type RackDependencies, rackError, until } from './until.ts'

const bootTimeoutMs = 10_000
/**
 * An engine starts in 2 s, but needs much longer when many hosts start at the same time on a busy machine.
 */
const engineTimeoutMs = 180_000
const logLinesShown = 15

/**
 * The private namespaces of each host, as options of `unshare` and `nsenter`. The hosts share the
 * user namespace of the computer.
 */
const namespaceFlags = ['--mount', '--uts', '--ipc', '--net', '--pid', '--cgroup']

const hostDirectory = (rack: RackSpec, host: HostSpec): string =>
  rackPaths(rack.stateDir).host(host.name)

/** Creates the files that act as a host's disk and survive power cuts. Existing data is not changed. */
export async function prepareHost(rack: RackSpec, host: HostSpec): Promise<void> {
  const directory = hostDirectory(rack, host)
  const at = (...names: string[]): string => path.join(directory, ...names)
  const etcPath = (...names: string[]): string => at('layers/etc/upper', ...names)
  for (const dir of ['log', 'services', 'etc-docker', 'docker', 'containerd', 'jangada']) {
    await mkdir(at(dir), { recursive: true })
  }
  await mkdir(etcPath('containerd'), { recursive: true })
  const exists = await access(etcPath('machine-id')).then(
    () => true,
    () => false,
  )
  if (!exists) await writeFile(etcPath('machine-id'), `${randomBytes(16).toString('hex')}\n`)
  await writeFile(etcPath('hostname'), `${host.name}\n`)
  const names = rack.hosts.map(({ address, name }) => `${address} ${name}\n`).join('')
  await writeFile(etcPath('hosts'), `127.0.0.1 localhost\n${names}`)
  // The rack does not use containerd's Kubernetes plug-in, which costs memory and start time.
  const containerd = 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n'
  await writeFile(etcPath('containerd/config.toml'), containerd)
  const extraSettings = await readFile(at(extraDaemonSettingsFile), 'utf8').catch(() => '{}')
  await writeFile(at('etc-docker/daemon.json'), daemonSettings(host, extraSettings))
  await writeFile(at('product_uuid'), `${host.uuid}\n`)
  await writeFile(at('host-init.sh'), hostInitScript)
  for (const [service, script] of Object.entries(engineServices)) {
    await writeFile(at('services', service), script)
  }
  // `host-init.ts` mounts the targets of the links `work` and `binary` into the host.
  await rm(at('work'), { force: true })
  await symlink(process.cwd(), at('work'))
  await rm(at('binary'), { force: true })
  if (rack.binary !== undefined) await symlink(path.resolve(rack.binary), at('binary'))
}

/**
 * A file in a host's directory with extra settings of its engine, in the format of `daemon.json`. They are
 * added to the settings that all engines have.
 */
export const extraDaemonSettingsFile = 'own-daemon.json'

const daemonSettings = (host: HostSpec, extraSettings: string): string =>
  JSON.stringify({
    'live-restore': true,
    bip: containerBridge(host.index),
    containerd: '/run/containerd/containerd.sock',
    'log-level': 'warn',
    ...(JSON.parse(extraSettings) as object),
  })

const engineServices = {
  containerd: 'cd /\nexec containerd --log-level warn\n',
  // A killed dockerd leaves its pid file. In a small pid namespace, another process soon has the same pid,
  // and a new dockerd would take it for a running dockerd.
  dockerd:
    'cd /\nuntil [ -S /run/containerd/containerd.sock ]; do sleep 0.02; done\n' +
    'rm -f /run/docker.pid\nexec dockerd\n',
}

/**
 * Switches the host on and connects it to the switch, even if its cable was cut before the power cut.
 * Resolves with its PID 1, without waiting for its engine.
 */
export async function startHost(
  deps: RackDependencies,
  layout: CgroupLayout,
  rack: RackSpec,
  host: HostSpec,
): Promise<ProcessRef> {
  const directory = hostDirectory(rack, host)
  const cgroup = cgroupName(rack.name, host.name)
  await prepareHost(rack, host)
  await enableControllers(layout)
  await createCgroups(layout, cgroup)
  const flags = [...namespaceFlags, '--fork', '--kill-child', '--propagation=private']
  const namespaceCommand = ['env', `--chdir=${directory}`, 'unshare', ...flags, '--']
  const script = path.join(directory, 'host-init.sh')
  const initCommand = ['tini', '-g', '--', 'sh', script, host.name, ...hierarchyArguments(layout)]
  const log = path.join(directory, 'log', 'init')
  const unshareProcess = await startDetached(
    withCgroups(cgroupDirs(layout, cgroup), [...namespaceCommand, ...initCommand]),
    log,
  )
  const init = await until(
    deps.clock,
    {
      what: `${host.name} has a PID 1`,
      timeoutMs: bootTimeoutMs,
      pollMs: 2,
      errorDetails: () => tail(log, logLinesShown),
    },
    () => findInit(layout, cgroup, unshareProcess.pid),
  )
  await writeBoot(directory, { init })
  // In cgroup version 2, a cgroup with children cannot hold processes itself.
  await moveToInnerCgroups(layout, cgroup, unshareProcess.pid)
  await plugHost(rack.switch.pid, init.pid, host)
  return init
}

/** Finds the child of `parentPid` that is PID 1 in a pid namespace directly below the current one. */
async function findInit(
  layout: CgroupLayout,
  cgroup: string,
  parentPid: number,
): Promise<ProcessRef | undefined> {
  for (const pid of await processesIn(layout, cgroup)) {
    const status = await readFile(`/proc/${pid}/status`, 'utf8').catch(() => '')
    const parent = /^PPid:\s+(\d+)$/m.exec(status)?.[1]
    const pidInNamespace = /^NSpid:.*\s(\d+)$/m.exec(status)?.[1]
    if (Number(parent) === parentPid && pidInNamespace === '1') return processRef(pid)
  }
  return undefined
}

/** Resolves when the host's own engine answers. Throws `JGD_RACK` when the host died first. */
export async function waitForEngine(
  deps: RackDependencies,
  rack: RackSpec,
  host: HostSpec,
  init: ProcessRef,
): Promise<EngineInfo> {
  const log = (name: string): string => path.join(hostDirectory(rack, host), 'log', name)
  const wait = {
    what: `the engine of ${host.name} answers`,
    timeoutMs: engineTimeoutMs,
    pollMs: 30,
    errorDetails: async () =>
      `${await tail(log('init'), logLinesShown)}\n${await tail(log('dockerd'), logLinesShown)}`,
  }
  return until(deps.clock, wait, async () => {
    if (!(await isAlive(init))) {
      throw rackError(`${host.name} went down while it started\n${await wait.errorDetails()}`)
    }
    const info = await engineInfo(init.pid)
    // Until the host has mounted its own /run, the socket is that of the computer's own engine.
    return info.name === host.name ? info : undefined
  })
}

/**
 * Runs `argv` on the host, in all its namespaces and in its cgroups. nsenter alone does not join the cgroups.
 */
export function execIn(
  layout: CgroupLayout,
  rack: RackSpec,
  host: HostSpec,
  init: ProcessRef,
  argv: readonly string[],
  options: RunOptions,
): Promise<RunResult> {
  const cgroup = cgroupName(rack.name, host.name)
  const nsenter = ['nsenter', '-t', String(init.pid), ...namespaceFlags, '--wd=/', '--']
  return run(withCgroups(innerCgroupDirs(layout, cgroup), [...nsenter, ...argv]), options)
}
