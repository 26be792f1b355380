/**
 * Services of a host: programs that the host's init keeps running, and starts again when the host is switched
 * on, as systemd does on a real machine. A service is a shell script in the host's `services` directory. The
 * init reads its commands from a fifo, so that it need not poll that directory.
 */
import { constants } from 'node:fs'
import { open, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { JangadaError } from '../../base/errors.ts'
import { supervisorDir } from './host-init.ts'
import { tail } from './logs.ts'
import type { ProcessRef } from './processes.ts'
import { type RackDependencies, until } from './until.ts'

/** The parts of a running host that this module needs. */
export interface RunningHost {
  readonly name: string
  /** The host's directory, as seen from outside. */
  readonly directory: string
  readonly init: ProcessRef
}

export type ServiceSignal = 'TERM' | 'KILL' | 'INT' | 'HUP' | 'STOP' | 'CONT' | 'USR1' | 'USR2'

const servicePattern = /^[a-z][a-z0-9-]{0,31}$/
const controlTimeoutMs = 15_000
const logLinesShown = 15

/** Quotes `word` for the shell. */
export const shellQuote = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`

const scriptFile = (host: RunningHost, service: string): string =>
  path.join(host.directory, 'services', checkService(service))

export const serviceLog = (directory: string, service: string): string =>
  path.join(directory, 'log', checkService(service))

function checkService(service: string): string {
  if (servicePattern.test(service)) return service
  throw new JangadaError('JGD_USAGE', `"${service}" is not a valid name for a service`, {
    hint: 'Use lower-case letters, digits and hyphens, a letter first.',
  })
}

const supervisorFile = (host: RunningHost, name: string): string =>
  path.join(`/proc/${host.init.pid}/root`, supervisorDir, name)

/**
 * Starts `argv` and keeps it running: it starts again 0.5 s after it has ended, until `stopService`. Resolves
 * after the first start. The output goes to the host's `log/SERVICE`.
 */
export async function startService(
  deps: RackDependencies,
  host: RunningHost,
  service: string,
  argv: readonly string[],
): Promise<void> {
  const file = scriptFile(host, service)
  const temporaryFile = path.join(host.directory, `${service}.new`)
  await writeFile(temporaryFile, `cd /\nexec ${argv.map(shellQuote).join(' ')}\n`)
  await rename(temporaryFile, file)
  const started = supervisorFile(host, `${service}.started`)
  await rm(started, { force: true })
  const wait = {
    what: `${service} runs on ${host.name}`,
    timeoutMs: controlTimeoutMs,
    errorDetails: () => tail(serviceLog(host.directory, service), logLinesShown),
  }
  await until(deps.clock, wait, async () => {
    // Repeat the command: the supervisor loop of a previous service with this name may still be exiting, and would
    // then ignore the new script.
    if ((await stat(started).catch(() => undefined)) !== undefined) return true
    if ((await servicePid(host, service)) !== undefined) return true
    await sendToInit(host, `start ${service}`)
    return undefined
  })
}

/** Stops a service: sends `signal`, and SIGKILL if it still runs after `graceMs`. It does not start again. */
export async function stopService(
  deps: RackDependencies,
  host: RunningHost,
  service: string,
  options: { readonly signal?: ServiceSignal; readonly graceMs?: number } = {},
): Promise<void> {
  await rm(scriptFile(host, service), { force: true })
  if ((await servicePid(host, service)) === undefined) return
  const deadlineMs = deps.clock.monotonicMs() + (options.graceMs ?? 10_000)
  await signalService(host, service, options.signal ?? 'TERM')
  const timeoutMs = (options.graceMs ?? 10_000) + controlTimeoutMs
  await until(deps.clock, { what: `${service} stops on ${host.name}`, timeoutMs }, async () => {
    if ((await servicePid(host, service)) === undefined) return true
    if (deps.clock.monotonicMs() >= deadlineMs) await signalService(host, service, 'KILL')
    return undefined
  })
}

/** Sends a signal to a service. If the signal ends the service, the host's init starts it again. */
export async function signalService(
  host: RunningHost,
  service: string,
  signal: ServiceSignal,
): Promise<void> {
  await sendToInit(host, `signal ${checkService(service)} ${signal}`)
}

/** The pid of the service's process in the host's pid namespace. Undefined while the service has no process. */
export async function servicePid(host: RunningHost, service: string): Promise<number | undefined> {
  const file = supervisorFile(host, `${checkService(service)}.pid`)
  const text = await readFile(file, 'utf8').catch(() => '')
  return Number(text) > 0 ? Number(text) : undefined
}

/** Sends a command to the host's init. Rejects immediately if no init reads the fifo. */
async function sendToInit(host: RunningHost, line: string): Promise<void> {
  const fifo = await open(
    supervisorFile(host, 'control'),
    constants.O_WRONLY | constants.O_NONBLOCK,
  )
  try {
    await fifo.write(`${line}\n`)
  } finally {
    await fifo.close()
  }
}
