/**
 * Decides which test files a command runs. A file's suffix gives its kind, which says what it needs. Its recorded
 * duration gives its group: `npm test` runs the quick files, and `npm test -- --slow` the others.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { filesUnder, inRoot, root } from './project.mjs'

/** The cores of the smallest computer on which the tests must run well. */
const cores = 2

/**
 * The kinds run in this order, except that the kind with `usesIdleTime` runs beside those with `hasIdleTime`, whose
 * tests often wait. `typicalSeconds` stands for the duration of a new file. `runInWorkers` explains the other options.
 */
export const kinds = [
  // The third process mostly waits for sockets, timers and child processes.
  {
    suffix: '.test.ts',
    name: 'parts',
    needs: 'node',
    typicalSeconds: 0.5,
    processes: cores + 1,
    keepsNeighbours: true,
  },
  // These read /proc, make system calls of Linux, or run the programs of GNU and util-linux.
  {
    suffix: '.linux.test.ts',
    name: 'parts that need Linux',
    needs: 'linux',
    typicalSeconds: 1,
    processes: cores + 1,
    keepsNeighbours: true,
  },
  // V8 needs several seconds to compile the code of a simulated cluster, so these files share their processes. Other
  // tests do not run there, because the simulation turns on a slow check of every plan of the scheduler.
  {
    suffix: '.sim.test.ts',
    name: 'simulated clusters',
    needs: 'node',
    typicalSeconds: 3,
    processes: cores,
    usesIdleTime: true,
  },
  // Some of these mount loop devices. A mount namespace that another test creates meanwhile would get a copy of such a
  // mount, and keep the device in use. So each process has private mounts.
  {
    suffix: '.root.test.ts',
    name: 'real disks, networks and programs',
    needs: 'debian',
    typicalSeconds: 5,
    processes: cores + 1,
    hasIdleTime: true,
    ownMounts: true,
  },
  // With more racks than cores, nodes on a slow computer miss their deadlines.
  {
    suffix: '.rack.test.ts',
    name: 'racks, engines and browsers',
    needs: 'debian',
    typicalSeconds: 100,
    processes: cores,
    hasIdleTime: true,
    isolate: true,
  },
  {
    suffix: '.alone.test.ts',
    name: 'tests that need idle processors',
    needs: 'debian',
    typicalSeconds: 30,
    processes: 1,
    isolate: true,
  },
]

const [parts] = kinds
const kindOf = (name) => kinds.findLast(({ suffix }) => name.endsWith(suffix))

/** A file that simulates clusters or needs root is slow if it takes longer than this. */
const quickSecondsMax = 8
/** These files are in the quick group whatever they take, so that it reaches every real part. */
const smokeDirectory = 'test/smoke/'

const isQuick = ({ name, kind, seconds }) =>
  name.startsWith(smokeDirectory) || kind === parts || seconds <= quickSecondsMax

const durationsFile = inRoot('test/durations.json')
const readDurations = () =>
  existsSync(durationsFile) ? JSON.parse(readFileSync(durationsFile, 'utf8')) : {}

/** All test files as `{ name, kind, seconds }`, sorted by name. A name is a path from the repository's root. */
function testFiles() {
  const durations = readDurations()
  return filesUnder(inRoot('test'))
    .map((file) => path.relative(root, file))
    .filter((name) => name.endsWith(parts.suffix))
    .sort()
    .map((name) => {
      const kind = kindOf(name)
      return { name, kind, seconds: durations[name] ?? kind.typicalSeconds }
    })
}

/**
 * Returns the files of `group`: `quick`, `slow` or `all`. With filters, only paths that contain one of them count.
 *
 * @returns {{ name: string, kind: (typeof kinds)[number], seconds: number }[]}
 */
export function selectFiles(group, filters = []) {
  return testFiles()
    .filter((file) => group === 'all' || isQuick(file) === (group === 'quick'))
    .filter(({ name }) => filters.length === 0 || filters.some((filter) => name.includes(filter)))
}

/** The seconds that a file adds to a run, in which other files of its kind run beside it. */
export const shareOfRun = ({ seconds, kind }) => seconds / kind.processes

/** Stores `measured`, a map from names to seconds, and forgets the files that no longer exist. */
export function recordDurations(measured) {
  const recorded = readDurations()
  const durations = {}
  for (const { name } of testFiles()) {
    const seconds = measured.get(name) ?? recorded[name]
    if (seconds !== undefined) durations[name] = Math.max(0.1, Number(seconds.toFixed(1)))
  }
  writeFileSync(durationsFile, `${JSON.stringify(durations, undefined, 2)}\n`)
}
