/**
 * `jangada disk` and `jangada late-disk`: the processes of `jangada-disk.service` and `jangada-late-disk.service`, in
 * the system image. See `disk-setup.ts`.
 */
import { JangadaError } from '../../base/errors.ts'
import { systemBlockDevices } from '../../platform/host/block-devices.ts'
import { systemClock } from '../../platform/clock.ts'
import { runCommand } from '../../platform/commands.ts'
import { makeDirectories, namesIn, readTextIfExists } from '../../platform/files/file-tree.ts'
import { systemHost } from '../../platform/host/host.ts'
import { openLog } from '../../platform/log.ts'
import { defaultStateDirectory } from '../config.ts'
import { readDiskReport, runtimeDirectory, writeDiskReport } from './disk-report.ts'
import { diskRequestFile } from './disk-request.ts'
import { type DiskRequest, hasLateDisk, setUpDisk } from './disk-setup.ts'
import { kernelArgument } from './machine.ts'

const paths = {
  disk: '/var/lib/jangada-disk',
  state: defaultStateDirectory,
  engine: '/var/lib/docker',
} as const
const engineUnits = ['docker.socket', 'docker.service'] as const
const systemctlTimeoutMs = 120_000

export async function runDiskProcess(): Promise<void> {
  const { log, flush } = await openLog({ level: 'info' })
  await makeDirectories(runtimeDirectory)
  const text = await readTextIfExists(diskRequestFile)
  try {
    const report = await setUpDisk({
      devices: systemBlockDevices(),
      host: systemHost(),
      clock: systemClock(),
      paths,
      bootCluster: await kernelArgument('cluster'),
      // The content needs no validation, because only root can write this file.
      request: text === undefined ? undefined : (JSON.parse(text) as DiskRequest),
      withoutEngine,
    })
    await writeDiskReport(report)
    for (const { name, status, reason } of report.disks) log.info('disk', { name, status, reason })
  } finally {
    flush()
  }
}

/** Sets up the disk that holds this machine's state, if that disk became ready only after boot. */
export async function runLateDiskProcess(): Promise<void> {
  const known = (await readDiskReport())?.disks ?? []
  const bootCluster = await kernelArgument('cluster')
  const setup = { devices: systemBlockDevices(), host: systemHost(), bootCluster }
  if (await hasLateDisk(setup, known)) await withoutEngine(runDiskProcess)
}

/**
 * Stops the engine while `work` runs. Rejects if the engine already has containers, because they would lose their data.
 */
async function withoutEngine(work: () => Promise<void>): Promise<void> {
  if ((await namesIn(`${paths.engine}/containers`)).length > 0) {
    throw new JangadaError('JGD_CONFLICT', 'the container engine already has containers', {
      hint: 'restart the machine',
    })
  }
  await runCommand('systemctl', ['stop', ...engineUnits], { timeoutMs: systemctlTimeoutMs })
  try {
    await work()
  } finally {
    // systemd starts the engine only after this process has ended, so waiting for the start would deadlock.
    const start = ['--no-block', 'start', ...engineUnits]
    await runCommand('systemctl', start, { timeoutMs: systemctlTimeoutMs })
  }
}
