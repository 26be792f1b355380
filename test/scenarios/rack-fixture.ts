/** Helpers that start a rack for a test and check its cluster. */
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import type { Test } from 'tap'
import type { StatusReport } from '../../src/node/api/status/response-schemas.ts'
import {
  bringUpCluster,
  type ClusterOptions,
  clusterStateDir,
  nodeService,
} from '../../rack/cluster.ts'
import {
  exampleFiles,
  addExpectedUnits,
  hostNames,
  jangada,
  leaderOf,
  stallMs,
  waitForStatus,
  waitForUnits,
  type ExpectedUnits,
} from '../../rack/demo/expected-state.ts'
import { containersOn, isRunning, statusOf } from '../../rack/demo/view.ts'
import { rackDown, type RackOptions, rackUp } from '../../rack/lifecycle/lifecycle.ts'
import { findLeftovers, snapshotSystem } from '../../rack/lifecycle/leftovers.ts'
import type { Rack } from '../../rack/rack.ts'
import { orUndefined, until } from '../../rack/until.ts'
import { rackDependencies } from '../rack/dependencies.ts'
import { saveLogs } from '../rack/save-logs.ts'

export const deps = rackDependencies()
const binary = path.join(import.meta.dirname, '../../dist/jangada')

export interface RackTestOptions extends Pick<RackOptions, 'blanks' | 'slowdown'> {
  readonly hosts: number
  readonly cluster?: ClusterOptions
}

/**
 * Creates a rack for this process and removes it at the end of `t`. Throws if the rack leaves anything behind. If `t`
 * has failed, the logs are saved first.
 */
export async function startRack(t: Test, options: RackTestOptions): Promise<Rack> {
  const name = `s${process.pid}`
  const before = await snapshotSystem({ name })
  t.teardown(async () => {
    if (!t.passing()) await orUndefined(saveLogs(name, path.basename(t.name)))
    await rackDown(deps, { name })
    const leftovers = findLeftovers(before, await snapshotSystem({ name }))
    if (leftovers.length > 0) throw new Error(`left behind: ${JSON.stringify(leftovers)}`)
  })
  const { cluster, ...machines } = options
  const rack = await rackUp(deps, { name, ...machines, binary })
  if (cluster !== undefined) await bringUpCluster(rack, cluster)
  return rack
}

/**
 * Submits and starts the examples that need no values from the user. Resolves when they run as their rules
 * require.
 */
export async function startExamples(rack: Rack): Promise<ExpectedUnits> {
  const expected: ExpectedUnits = { rack, units: new Map() }
  const [first = ''] = hostNames(rack)
  const files = await exampleFiles()
  for (const [name, file] of files) {
    const names = [1, 2, 3, 4, 5, 6].map((number) => `hello@${number}.service`)
    await addExpectedUnits(expected.units, file, name === 'hello@.service' ? names : [name])
  }
  await jangada(rack, first, 'submit', ...files.values())
  const plain = [...files.keys()].filter((name) => !name.includes('@'))
  await jangada(rack, first, 'start', ...plain, 'hello@{1..6}')
  await waitForUnits(expected, hostNames(rack))
  return expected
}

/** The units that run on `host` now. */
export async function unitsOn(rack: Rack, host: string): Promise<string[]> {
  const containers = await containersOn(rack, [host])
  return containers.filter(isRunning).map(({ unit }) => unit)
}

/** Resolves with the first result of `check` that is neither undefined nor false. */
export function waitFor<T>(
  rack: Rack,
  what: string,
  check: () => Promise<T | false | undefined>,
  pollMs?: number,
): Promise<T> {
  const wait = { what, timeoutMs: stallMs, ...(pollMs !== undefined && { pollMs }) }
  return until(rack.clock, wait, async () => {
    const result = await check()
    return result === false ? undefined : result
  })
}

/** Resolves with the newest event that has this code, once the status of `host`'s node contains one. */
export function waitForEvent(
  rack: Rack,
  host: string,
  code: string,
): Promise<StatusReport['events'][0]> {
  return waitFor(rack, `an event with the code ${code}`, async () => {
    const { events } = await statusOf(rack, host)
    return events.findLast((event) => event.code === code)
  })
}

/** Resolves with the leader's host, once the node on `host` knows a leader. An election can begin at any time. */
export const waitForLeader = (rack: Rack, host: string): Promise<string> =>
  waitFor(rack, `${host} knows a leader`, async () => leaderOf(await statusOf(rack, host)))

/**
 * Resolves when the node on `host` no longer knows a leader. Until then the node sends writes to the old leader, and
 * their outcome is unknown.
 */
export const waitForNoLeader = (rack: Rack, host: string): Promise<StatusReport> =>
  waitForStatus(rack, host, 'no quorum', ({ stale, leader }) => stale !== false && leader === null)

/** Reads a file of a host without starting a program there. It also works while the host is frozen. */
export const readHostFile = async (rack: Rack, host: string, file: string): Promise<string> =>
  readFile(`/proc/${await rack.initPid(host)}/root${file}`, 'utf8')

/** Sends SIGSTOP to a service, and resolves when its process has stopped. `signalService` does not wait. */
export async function pauseService(rack: Rack, host: string, service: string): Promise<void> {
  const pid = await rack.servicePid(host, service)
  await rack.signalService(host, service, 'STOP')
  await waitFor(rack, `${service} is paused on ${host}`, async () =>
    /^State:\s+T/m.test(await readHostFile(rack, host, `/proc/${pid}/status`)),
  )
}

/** Runs `end`, and resolves when the service has a new PID. */
async function replaceProcess(
  rack: Rack,
  host: string,
  service: string,
  end: () => Promise<unknown>,
): Promise<void> {
  const before = await rack.servicePid(host, service)
  await end()
  await waitFor(rack, `the next ${service} runs on ${host}`, async () => {
    const now = await rack.servicePid(host, service)
    return now !== undefined && now !== before
  })
}

/** Ends a service with `signal`, and resolves when it has been restarted. */
export const restartService = (
  rack: Rack,
  host: string,
  service: string,
  signal: 'KILL' | 'TERM',
): Promise<void> =>
  replaceProcess(rack, host, service, () => rack.signalService(host, service, signal))

/** Ends the node with `signal`, and resolves when the restarted node answers. */
export async function restartNode(
  rack: Rack,
  host: string,
  signal: 'KILL' | 'TERM',
): Promise<void> {
  await restartService(rack, host, nodeService, signal)
  await waitFor(rack, `the next node answers on ${host}`, () => statusOf(rack, host))
}

/** Kills the engine, and resolves when the restarted engine answers. */
export async function killEngine(rack: Rack, host: string): Promise<void> {
  await restartService(rack, host, 'docker', 'KILL')
  await rack.hostUp(host)
}

/**
 * A shell script that moves the state directory to a loop device. The directory under the mount point is emptied: a
 * node that starts while the file system is not mounted must not find an older log. The node is paused as late as
 * possible, because its machine is declared lost after a pause of four seconds.
 */
const moveStateDirectory = `
truncate -s 192M /run/disk.img
mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 /run/disk.img
mkdir -p /run/disk
mount -o loop /run/disk.img /run/disk
pid=$(systemctl show --property MainPID --value ${nodeService})
kill -STOP $pid
cp -a ${clusterStateDir}/. /run/disk
umount /run/disk
rm -rf ${clusterStateDir}/*
mount -o loop /run/disk.img ${clusterStateDir}
kill -KILL $pid
`

/**
 * Moves the state directory to its own file system, which can be made to fail. Resolves when the restarted node runs
 * exactly the units that are placed on `host`. If the machine was lost meanwhile, some units have moved away.
 */
export async function moveToOwnDisk(rack: Rack, host: string): Promise<void> {
  await replaceProcess(rack, host, nodeService, () =>
    rack.sh(host, ['bash', '-ec', moveStateDirectory]),
  )
  await waitFor(rack, `${host} runs the units that are placed there`, async () => {
    const { stale, machines, units } = await statusOf(rack, host)
    const isReady = machines.some(({ name, status }) => name === host && status === 'ready')
    const placed = units.filter(({ machineName }) => machineName === host).map(({ name }) => name)
    const running = await unitsOn(rack, host)
    return stale === false && isReady && placed.toSorted().join() === running.toSorted().join()
  })
}

/**
 * A shell script that mounts the file system of `moveToOwnDisk` again after it has failed. Each node process gets a
 * copy of the mount in its own namespace. While any copy exists, `mount` would reuse the failed file system.
 */
export const repairDisk = `
systemctl stop ${nodeService}
until umount ${clusterStateDir}; do sleep 0.1; done
while [ -n "$(losetup --associated /run/disk.img)" ]; do sleep 0.1; done
mount -o loop /run/disk.img ${clusterStateDir}
systemctl start ${nodeService}
`
