/**
 * `jangada daemon`: runs the node of this machine. If the machine has no identity (certificate and key) yet, the node waits
 * for one. It never creates a cluster by itself.
 */
import { describeError, isJangadaError, JangadaError } from '../base/errors.ts'
import { checkAndRecordHardware } from '../node/enrol/hardware.ts'
import { finishIdentityChange, type IdentityFiles } from '../node/enrol/identity-files.ts'
import { systemClock } from '../platform/clock.ts'
import { lockDirectory } from '../platform/files/directory-lock.ts'
import { forceExitAfterDeadline } from '../platform/runtime/exit-deadline.ts'
import { raisePriority, nameProcess, systemHost } from '../platform/host/host.ts'
import { setDaemonV8Flags, tuneGcWhenHeapIsLarge } from '../platform/runtime/large-heap.ts'
import { openLog } from '../platform/log.ts'
import { version } from '../platform/version.ts'
import { type Clock, sleep } from '../ports/clock.ts'
import type { Log } from '../ports/log.ts'
import { rebootIfNonceIsRefused } from './boot/nonce.ts'
import { applyCloudConfig } from './machine/cloud-config.ts'
import type { UpConfig } from './config.ts'
import { readDiskReport } from './machine/disk-report.ts'
import { waitUntilDiskIsPrepared } from './machine/disk-request.ts'
import {
  bootArguments,
  isStateDurable,
  kernelArgument,
  machineFacts,
  rebootMachine,
  runsSystemImage,
} from './machine/machine.ts'
import {
  joinWithBootArguments,
  joinCluster,
  logJoinRetry,
  openStateDirectory,
  spendBootNonce,
  type StartIdentity,
  storedIdentity,
} from './membership.ts'
import { installedProgram } from './upgrade/program.ts'
import { RunningNode } from './running-node.ts'
import { resumeTrialWatch } from './upgrade/trial.ts'

const identityCheckMs = 500
const addressRetryMs = 500
/** The delay before a reboot when the state on the disk is unusable. It gives an operator time to read the log. */
const diskRetryMs = 5 * 60_000
/** How long a machine with its state on a disk waits for a new cloud-config before it applies the stored one. */
const cloudConfigMsMax = 30_000

/**
 * Runs until `stop` aborts, or until the machine gets a new identity, in which case systemd restarts the node. The
 * process ends at most `exitMs` later (`platform/runtime/exit-deadline.ts`), even if some work has not finished.
 * Only `RunningNode.prepareStop` comes before that. Rejects when the machine cannot take part in the cluster at all.
 */
export async function runDaemon(config: UpConfig, stop: AbortSignal): Promise<void> {
  setDaemonV8Flags()
  const { log, flush } = await openLog({ level: config.logLevel })
  const end = new AbortController()
  const { signal } = end
  let node: RunningNode | undefined
  const onStop = (): void => void Promise.resolve(node?.prepareStop()).then(() => end.abort())
  if (stop.aborted) end.abort()
  else stop.addEventListener('abort', onStop, { once: true })
  forceExitAfterDeadline(signal, { log, flush, step: () => node?.shutdownStep ?? 'starting' })
  // From systemd/jangada-shutdown.service.
  process.on('SIGUSR2', () => void Promise.resolve(node?.stopUnits()).then(() => end.abort()))
  nameProcess('jangada')
  tuneGcWhenHeapIsLarge()
  if (!raisePriority())
    log.warn('cannot raise the priority of this process; heartbeats may be late')
  try {
    const identity = await waitForIdentity(config, log, signal)
    if (identity !== undefined) {
      const { files, isNonceSpent } = identity
      await lockStateDirectory(config, log)
      await requireSameHardware(config, files)
      const address = await waitForAddress(config, systemClock(), log, signal)
      if (!isNonceSpent) {
        void confirmBoot(config, files, log, signal, (hasNewIdentity) => {
          if (hasNewIdentity) end.abort()
          // The cluster may have changed this machine's labels.
          else node?.factsChanged()
        })
      }
      const program = installedProgram({
        stateDirectory: config.stateDirectory,
        restart: () => end.abort(),
      })
      if (program !== undefined) {
        const { bootId } = await systemHost().facts()
        await resumeTrialWatch(config.stateDirectory, program.file, bootId)
      }
      node = new RunningNode(config, files, address, { log, flush }, program)
      await serve(node, log, signal)
      log.info('the node has stopped')
    }
  } finally {
    // The process must also end after a failed start. Otherwise a background timer would keep the process alive.
    end.abort()
    flush()
  }
}

/** Spends the boot nonce of a machine that already has an identity, and applies its cloud-config. */
async function confirmBoot(
  config: UpConfig,
  files: IdentityFiles,
  log: Log,
  signal: AbortSignal,
  onSpent: (hasNewIdentity: boolean) => void,
): Promise<void> {
  const spending = spendBootNonce(config, files, log, signal).then(onSpent)
  // The cloud-config may have changed. If the cluster is unreachable, the machine uses the stored one.
  await Promise.race([spending, sleep(systemClock(), cloudConfigMsMax, signal)])
  if (!signal.aborted) await applyCloudConfig(await openStateDirectory(config), log)
}

/**
 * Keeps a second node from using the state directory: both would append to the same log, and damage it. Relying on a
 * port conflict is not enough, because the nodes could run in different network namespaces.
 */
async function lockStateDirectory({ stateDirectory }: UpConfig, log: Log): Promise<void> {
  const mayRun = await lockDirectory(stateDirectory).catch((error: unknown) => {
    log.warn('cannot lock the state directory', { cause: describeError(error) })
    return true
  })
  if (mayRun) return
  throw new JangadaError('JGD_CONFLICT', `another node uses ${stateDirectory}`, {
    hint: 'stop it first, for example: systemctl stop jangada',
  })
}

/** Refuses a state directory that was copied from another machine. An in-memory directory cannot be a copy. */
async function requireSameHardware(config: UpConfig, { machineId }: IdentityFiles): Promise<void> {
  if (!(await isStateDurable(config.stateDirectory))) return
  const hardware = await systemHost().facts()
  await checkAndRecordHardware(await openStateDirectory(config), machineId, hardware)
}

/**
 * Waits until this machine belongs to a cluster. If the configuration or the kernel arguments specify a cluster, joins
 * that cluster. Undefined when `signal` aborted first.
 */
async function waitForIdentity(
  config: UpConfig,
  log: Log,
  signal: AbortSignal,
): Promise<StartIdentity | undefined> {
  const clock = systemClock()
  await waitUntilDiskIsPrepared(clock)
  await finishIdentityChange(await openStateDirectory(config))
  const stored = await storedIdentity(config)
  if (stored !== undefined) return withoutNonce(stored)
  if (config.join !== undefined) {
    await waitForAddress(config, clock, log, signal)
    const progress = {
      onPending: (id: string) => logPending(log, id),
      onRetry: (reason: JangadaError) => logJoinRetry(log, reason),
    }
    const { host, readToken } = config.join
    const token = await readToken()
    return withoutNonce(await joinCluster({ ...config, host, token }, progress, signal))
  }
  if ((await bootArguments()) !== undefined) {
    await waitForAddress(config, clock, log, signal)
    const join = () => joinWithBootArguments(config, log, signal)
    // Another system with these kernel arguments may have work of its own.
    if (!(await runsSystemImage())) return join()
    return rebootIfNonceIsRefused(join, { clock, log, signal, reboot: rebootMachine })
  }
  const read = (): Promise<IdentityFiles | undefined> => storedIdentity(config)
  if ((await kernelArgument('slot')) !== undefined) {
    const cause = (await readDiskReport())?.problem ?? 'no disk has it'
    log.error('this machine started from its disk, but cannot use its state', {
      cause,
      next: 'the machine restarts in five minutes, to try the network and the disk again',
    })
    const found = await pollForIdentity(read, clock, signal, diskRetryMs)
    if (found === undefined && !signal.aborted) await rebootMachine()
    return withoutNonce(found)
  }
  log.info('this machine does not belong to a cluster yet', {
    next: 'run "jangada init" to create a cluster, or "jangada join ADDRESS" to join one',
  })
  return withoutNonce(await pollForIdentity(read, clock, signal))
}

/** An identity that the machine has got without its boot nonce. */
const withoutNonce = (files: IdentityFiles | undefined): StartIdentity | undefined =>
  files && { files, isNonceSpent: false }

/** Undefined when `signal` aborts, or after `limitMs`. */
export async function pollForIdentity(
  read: () => Promise<IdentityFiles | undefined>,
  clock: Clock,
  signal: AbortSignal,
  limitMs = Infinity,
): Promise<IdentityFiles | undefined> {
  const deadlineMs = clock.monotonicMs() + limitMs
  while (!signal.aborted && clock.monotonicMs() < deadlineMs) {
    await sleep(clock, identityCheckMs, signal)
    const found = await read()
    if (found !== undefined) return found
  }
  return undefined
}

const logPending = (log: Log, machineId: string): void =>
  log.info('waiting to be admitted', { machineId, next: `jangada machine admit ${machineId}` })

/** Waits for an IPv4 address, because the link may still be waiting for its DHCP lease. */
async function waitForAddress(
  config: UpConfig,
  clock: Clock,
  log: Log,
  signal: AbortSignal,
): Promise<string> {
  for (let isLogged = false; ; isLogged = true) {
    try {
      return (await machineFacts(config)).address
    } catch (error) {
      if (!isJangadaError(error, 'JGD_LINK_UNKNOWN') || signal.aborted) throw error
      if (!isLogged) log.info('waiting for an IPv4 address')
      await sleep(clock, addressRetryMs, signal)
    }
  }
}

async function serve(node: RunningNode, log: Log, signal: AbortSignal): Promise<void> {
  try {
    await node.start()
  } catch (error) {
    // Stop the parts that have started. Otherwise this node would vote and start containers, but no client
    // could reach its API.
    await node.stop()
    throw error
  }
  log.info('up', { ...node.identity, version: version(), machineStatus: 'started' })
  await new Promise<void>((resolve) => {
    if (signal.aborted) resolve()
    else signal.addEventListener('abort', () => resolve(), { once: true })
  })
  await node.stop()
}
