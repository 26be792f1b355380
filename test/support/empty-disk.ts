/** Disks for tests: loop devices backed by sparse files in memory. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { Test } from 'tap'

export const diskBytes = 5e9

export const run = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }).trim()

export interface EmptyDisk {
  /** The kernel's name, such as `loop3`. */
  readonly name: string
  readonly file: string
}

/** Creates an empty disk, which is removed when the test ends. */
export const makeEmptyDisk = (t: Test, bytes = diskBytes, sectorBytes = 512): EmptyDisk =>
  makeDisk(t, undefined, bytes, sectorBytes)

/** Creates an exact copy, which is removed when the test ends. */
export const copyDisk = (t: Test, { file }: EmptyDisk): EmptyDisk => makeDisk(t, file)

/** The same disk as another machine sees it: a second device, with its own cache and partitions. */
export function shareDisk(t: Test, { file }: EmptyDisk): EmptyDisk {
  const device = run('losetup', '--find', '--show', '--partscan', file)
  t.teardown(() => void run('losetup', '--detach', device))
  return { name: path.basename(device), file }
}

function makeDisk(t: Test, source?: string, bytes = diskBytes, sectorBytes = 512): EmptyDisk {
  const directory = mkdtempSync('/dev/shm/jangada-disk-')
  const file = path.join(directory, 'disk')
  if (source === undefined) {
    writeFileSync(file, '')
    truncateSync(file, bytes)
  } else run('cp', '--sparse=always', source, file)
  const device = run(
    'losetup',
    '--find',
    '--show',
    '--partscan',
    `--sector-size=${sectorBytes}`,
    file,
  )
  // The exit code is ignored, because `partx` fails if the copy has no partition table.
  if (source !== undefined) spawnSync('partx', ['--update', device])
  t.teardown(() => {
    run('losetup', '--detach', device)
    rmSync(directory, { recursive: true })
  })
  return { name: path.basename(device), file }
}
