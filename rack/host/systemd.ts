/** Controls the services of a simulated host with `systemctl`, and reads their logs with `journalctl`. */
import { existsSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { JangadaError } from '../../src/base/errors.ts'
import { runOrThrow } from '../processes/processes.ts'
import { ProgramFailed, rackError } from '../until.ts'

/** The parts of a running host that this module needs. */
export interface RunningHost {
  /** The host's directory, as seen from outside. `disk.ts` describes it. */
  readonly directory: string
  /** Runs a program on the host and resolves with its output. Throws `ProgramFailed`. */
  readonly sh: (argv: readonly string[]) => Promise<string>
}

export type ServiceSignal = 'TERM' | 'KILL' | 'INT' | 'HUP' | 'STOP' | 'CONT' | 'USR1' | 'USR2'

const servicePattern = /^[a-z][a-z0-9-]{0,31}$/

/**
 * Settings that always restart a service, no matter how often a test kills it. The last section is `[Service]`, so
 * callers can append more service settings.
 */
export const restartAlways = `[Unit]
StartLimitIntervalSec=0
[Service]
Restart=always
RestartSec=500ms
`

/** The unit file of a service that no package provides. A drop-in adds the command. */
const plainService = `${restartAlways}Type=exec
TimeoutStopSec=10
[Install]
WantedBy=multi-user.target
`

function unitOf(service: string): string {
  if (servicePattern.test(service)) return `${service}.service`
  throw new JangadaError('JGD_USAGE', `"${service}" is not a valid name for a service`, {
    hint: 'Use lower-case letters, digits and hyphens, a letter first.',
  })
}

/** Quotes a word of `ExecStart=`, so that systemd expands nothing in it. Source: systemd.service(5). */
export const execQuote = (word: string): string =>
  `"${word.replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\n').replaceAll(/[$%]/g, '$&$&')}"`

/** `SYSTEMCTL_SKIP_SYSV` prevents `enable` and `disable` from running the slow tools for /etc/init.d. */
const systemctl = (host: RunningHost, ...words: string[]): Promise<string> =>
  host.sh(['env', 'SYSTEMCTL_SKIP_SYSV=1', 'systemctl', ...words])

/** The path of a file in the host's /etc/systemd/system, as seen from outside the host. */
const configFile = (host: RunningHost, name: string): string =>
  path.join(host.directory, 'etc-systemd/system', name)

async function writeConfig(host: RunningHost, name: string, text: string): Promise<void> {
  await mkdir(path.dirname(configFile(host, name)), { recursive: true })
  await writeFile(configFile(host, name), text)
}

const isPackaged = (directory: string, unit: string): boolean =>
  existsSync(path.join(directory, 'units', unit))

/**
 * Enables and starts a service. systemd restarts it whenever it ends, until `stopService`. `jangada`, `docker` and
 * `containerd` use their production unit files, and `argv` replaces only their command. A service that is already
 * running is not restarted.
 */
export async function startService(
  host: RunningHost,
  service: string,
  argv?: readonly string[],
): Promise<void> {
  const unit = unitOf(service)
  if (!isPackaged(host.directory, unit)) await writeConfig(host, unit, plainService)
  if (argv !== undefined) {
    const command = `[Service]\nExecStart=\nExecStart=${argv.map(execQuote).join(' ')}\n`
    await writeConfig(host, `${unit}.d/command.conf`, command)
  }
  await rm(configFile(host, `${unit}.d/stop.conf`), { force: true })
  await systemctl(host, 'enable', '--now', unit)
}

/**
 * Disables and stops a service: systemd sends `signal`, and SIGKILL after the unit's `TimeoutStopSec=`. The engine
 * still starts at the next boot, even if it was disabled here.
 */
export async function stopService(
  host: RunningHost,
  service: string,
  { signal = 'TERM' }: { readonly signal?: ServiceSignal } = {},
): Promise<void> {
  const unit = unitOf(service)
  await writeConfig(host, `${unit}.d/stop.conf`, `[Service]\nKillSignal=SIG${signal}\n`)
  // Stop the socket unit too. Otherwise socket activation would start the service again.
  const sockets = [`${service}.socket`].filter((socket) => isPackaged(host.directory, socket))
  await systemctl(host, 'disable', '--now', ...sockets, unit)
}

/** Sends a signal to the main process of a service, if it has one. If the process ends, systemd restarts it. */
export async function signalService(
  host: RunningHost,
  service: string,
  signal: ServiceSignal,
): Promise<void> {
  try {
    await systemctl(host, 'kill', '--kill-whom=main', `--signal=${signal}`, unitOf(service))
  } catch (error) {
    if (!(error instanceof ProgramFailed && error.message.includes('No main process'))) throw error
  }
}

/** The pid of the service's main process in the host's pid namespace. Undefined while it has none. */
export async function servicePid(host: RunningHost, service: string): Promise<number | undefined> {
  const pid = Number(
    await systemctl(host, 'show', '--property=MainPID', '--value', unitOf(service)),
  )
  return pid > 0 ? pid : undefined
}

/** Reads the journal files from outside the host, which works even if the host is frozen or off. */
async function journalctl(directory: string, ...words: string[]): Promise<string> {
  const journal = `--directory=${path.join(directory, 'journal')}`
  return (await runOrThrow(['journalctl', journal, '--quiet', '--all', ...words])).trimEnd()
}

/** The last `lines` messages in the journal of the host in `directory`, each with the name of its program. */
export const readJournal = (directory: string, lines: number): Promise<string> =>
  journalctl(directory, '--output=short', `--lines=${lines}`)

/**
 * A unit's last `lines` messages from all boots, including systemd's messages about the unit. `lines` may be
 * `Infinity`. A name without a suffix means a service. Throws `JGD_RACK` if the unit has no messages and is not one of
 * the host's preinstalled units.
 */
export async function readUnitLog(directory: string, name: string, lines: number): Promise<string> {
  const count = Number.isFinite(lines) ? lines : 'all'
  const log = await journalctl(directory, '--output=cat', `--unit=${name}`, `--lines=${count}`)
  if (log !== '' || lines === 0 || isPackaged(directory, `${name}.service`)) return log
  const units = (await journalctl(directory, '--field=UNIT')).split('\n')
  const services = units.filter((unit) => unit.endsWith('.service')).toSorted()
  throw rackError(
    `${path.basename(directory)} has no log of ${name}`,
    `It has logs of ${services.join(', ')}.`,
  )
}
