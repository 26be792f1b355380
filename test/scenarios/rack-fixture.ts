/** A rack with a cluster for a test, and helpers to check it. */
import { mkdir, writeFile } from 'node:fs/promises'
import path from 'node:path'
import type { Test } from 'tap'
import type { StatusReport } from '../../src/node/api/answers.ts'
import {
  waitForNode,
  bringUpCluster,
  type ClusterOptions,
  clusterStateDir,
  nodeService,
} from '../../src/tools/rack/cluster.ts'
import {
  exampleFiles,
  expectUnits,
  hostNames,
  jangada,
  waitForUnits,
  type ExpectedUnits,
} from '../../src/tools/rack/demo/expected-state.ts'
import { containersOn, isRunning, statusOf } from '../../src/tools/rack/demo/view.ts'
import { supervisorDir } from '../../src/tools/rack/host-init.ts'
import { openRack, rackDown, type RackOptions, rackUp } from '../../src/tools/rack/lifecycle.ts'
import { findLeftovers, snapshotSystem } from '../../src/tools/rack/leftovers.ts'
import type { Rack } from '../../src/tools/rack/rack.ts'
import { orUndefined, until } from '../../src/tools/rack/until.ts'
import { rackDependencies } from '../tools/rack/dependencies.ts'

export const deps = rackDependencies()
const binary = path.join(import.meta.dirname, '../../dist/jangada')
const savedLogLines = 2000

export interface RackTestOptions extends Pick<RackOptions, 'blanks' | 'slowdown'> {
  readonly hosts: number
  readonly cluster?: ClusterOptions
}

/**
 * Creates a rack for this process and removes it at the end of `t`. Throws if anything of the rack remains. If `t`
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

/** Copies the logs of the nodes and of the blank machines to `.cache/failed-racks/TEST`. */
async function saveLogs(rackName: string, test: string): Promise<void> {
  const rack = await openRack(deps, { name: rackName })
  const directory = path.join(import.meta.dirname, '../../.cache/failed-racks', test)
  await mkdir(directory, { recursive: true })
  for (const { name } of [...rack.spec.hosts, ...rack.spec.blanks]) {
    const log = await orUndefined(rack.logs(name, nodeService, savedLogLines))
    if (log !== undefined) await writeFile(path.join(directory, `${name}.log`), log)
  }
  process.stderr.write(`${test}: the logs of its machines are in ${directory}\n`)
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
    await expectUnits(expected.units, file, name === 'hello@.service' ? names : [name])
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

/** Resolves with the newest event of this code, once the status of `host`'s node contains one. */
export function waitForEvent(
  rack: Rack,
  host: string,
  code: string,
): Promise<StatusReport['events'][0]> {
  const wait = { what: `an event with the code ${code}`, timeoutMs: 15_000, pollMs: 100 }
  return until(rack.clock, wait, async () => {
    const { events } = await statusOf(rack, host)
    return events.findLast((event) => event.code === code)
  })
}

/** Ends the node with `signal`, and resolves when the restarted node answers. */
export async function restartNode(
  rack: Rack,
  host: string,
  signal: 'KILL' | 'TERM',
): Promise<void> {
  const before = await rack.servicePid(host, 'jangada')
  await rack.signalService(host, 'jangada', signal)
  const wait = { what: `the next node runs on ${host}`, timeoutMs: 30_000 }
  await until(rack.clock, wait, async () => {
    const now = await rack.servicePid(host, 'jangada')
    return now !== undefined && now !== before ? true : undefined
  })
  await waitForNode(rack, host)
}

/**
 * A shell script that moves the state directory to its own file system, which can be made to fail. The
 * directory below the mount is emptied: a node that starts while the file system is not mounted must not find
 * an older log.
 */
export const moveToOwnDisk = `
pid=$(cat ${supervisorDir}/jangada.pid)
kill -STOP $pid
truncate -s 192M /run/disk.img
mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 /run/disk.img
mkdir -p /run/disk
mount -o loop /run/disk.img /run/disk
cp -a ${clusterStateDir}/. /run/disk
umount /run/disk
rm -rf ${clusterStateDir}/*
mount -o loop /run/disk.img ${clusterStateDir}
kill -KILL $pid
`
/** A shell script that mounts this file system again after it has failed. */
export const repairDisk = `
until umount ${clusterStateDir}; do sleep 0.1; done
mount -o loop /run/disk.img ${clusterStateDir}
`
