/**
 * `jangada upgrade-trial STATE-DIR FILE`: a watchdog that runs from the previous binary and monitors the first start
 * of the new one. It restores the previous binary unless the upgraded node confirms, within a time limit, that it works
 * with the cluster.
 */
import { readdir, readFile, stat } from 'node:fs/promises'
import { readTrial, trialMs, writeTrial } from '../../node/upgrade/trial.ts'
import { systemClock } from '../../platform/clock.ts'
import { directoryDisk } from '../../platform/files/disk.ts'
import { exitMs } from '../../platform/runtime/exit-deadline.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { restorePrevious, startRollbackWatchdog } from './program.ts'

const checkEveryMs = 100

export async function runTrialWatch(stateDirectory: string, file: string): Promise<void> {
  // This process must keep working when the node's service stops.
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, () => undefined)
  await watchTrial(stateDirectory, file, trialMs)
}

/** Resolves when a node has confirmed the new binary, or when the previous binary has been restored. */
export async function watchTrial(
  stateDirectory: string,
  file: string,
  limitMs: number,
): Promise<void> {
  const clock = systemClock()
  const disk = directoryDisk(stateDirectory)
  const deadlineMs = clock.monotonicMs() + limitMs
  for (;;) {
    const state = await readTrial(disk).then(
      (trial) => trial?.state,
      () => 'unreadable',
    )
    if (state !== 'trial' && state !== 'unreadable') return
    if (state === 'unreadable' || clock.monotonicMs() < deadlineMs) {
      await sleep(clock, checkEveryMs)
      continue
    }
    const { dev, ino } = await stat(file)
    await restorePrevious(file)
    try {
      const trial = await readTrial(disk)
      if (trial !== undefined) await writeTrial(disk, { ...trial, state: 'returned' })
    } finally {
      // Kill the nodes even if the write fails on a full disk. Otherwise a hung node would keep running.
      await killNodeProcesses(clock, { dev, ino })
    }
    return
  }
}

/** A reboot kills the trial watchdog, so the node starts a new watchdog after the reboot. */
export async function resumeTrialWatch(
  stateDirectory: string,
  file: string,
  bootId: string,
): Promise<void> {
  const disk = directoryDisk(stateDirectory)
  const trial = await readTrial(disk)
  if (trial?.state !== 'trial' || trial.bootId === bootId) return
  try {
    // Record the boot id, so that another restart of the node does not start a second watchdog.
    await writeTrial(disk, { ...trial, bootId })
    await startRollbackWatchdog(file, stateDirectory)
  } catch {
    // The disk may be full, and a netbooted machine has no previous binary after a reboot. The node must start anyway.
  }
}

/** Kills the node processes that run `binary`. The service manager restarts them with the previous binary. */
async function killNodeProcesses(clock: Clock, binary: Binary): Promise<void> {
  // SIGTERM comes first, so that a node that still handles signals can tell the cluster that it is restarting.
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    for (const pid of await nodePids(binary)) endProcess(pid, signal)
    const deadlineMs = clock.monotonicMs() + exitMs * 2
    while (clock.monotonicMs() < deadlineMs) {
      if ((await nodePids(binary)).length === 0) return
      await sleep(clock, checkEveryMs)
    }
  }
}

function endProcess(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal)
  } catch {
    // The process has just ended.
  }
}

interface Binary {
  readonly dev: number
  readonly ino: number
}

async function nodePids(binary: Binary): Promise<readonly number[]> {
  const pids = (await readdir('/proc')).map(Number).filter(Number.isInteger)
  const nodes = await Promise.all(
    pids.map(async (pid) => {
      try {
        const { dev, ino } = await stat(`/proc/${pid}/exe`)
        const [, command] = (await readFile(`/proc/${pid}/cmdline`, 'latin1')).split('\0')
        return dev === binary.dev && ino === binary.ino && command === 'daemon' ? [pid] : []
      } catch {
        // The process has ended, or is a kernel thread.
        return []
      }
    }),
  )
  return nodes.flat()
}
