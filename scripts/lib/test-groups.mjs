/** Decides which test files a command runs, and which of them run together. */
import path from 'node:path'
import { UserError, filesUnder, inRoot, root } from './project.mjs'

/**
 * The number of files that run in parallel: the cores of the smallest machine on which the tests must run
 * well.
 */
const cores = 2

/**
 * These tests use a real API and no simulated cluster, so they run in the process that has already loaded fastify and
 * the CLI.
 */
const regressionsOfTheApi = [
  'test/regressions/boot/boot-node-does-not-recognise',
  'test/regressions/boot/servers-of-one-model',
  'test/regressions/security/a-forged-certificate',
  'test/regressions/security/admitted-key',
  'test/regressions/security/clock-ahead',
  'test/regressions/security/compose-uploads',
  'test/regressions/security/idle-connections',
  'test/regressions/security/limited-token-reads',
  'test/regressions/security/lower-scopes',
  'test/regressions/security/one-tls-handshake',
  'test/regressions/security/pending-machine',
  'test/regressions/security/revoked-token',
  'test/regressions/security/worker-poses',
  'test/regressions/security/worker-suggests',
  'test/regressions/start-replace-returns',
]

/** These wait for real timers, so they must not run with a low priority. */
const regressionsInRealTime = [
  'test/regressions/agent/pipe-as-environment-file',
  'test/regressions/boot/node-serves-dhcp-before',
  'test/regressions/machine-without-network',
  'test/regressions/security/one-dns-datagram',
  'test/regressions/placement/broken-plan-for-one-unit',
  'test/regressions/placement/plan-is-committed-after',
]

/**
 * The scenarios that each start a test cluster (a rack) and take up to three minutes. `npm test` leaves them out unless
 * a filter selects them. It keeps the scenarios of the main path: `blank-machines`, `failover`, `compose` and
 * `volumes`. The longest files come first.
 */
export const longScenarios = [
  'test/scenarios/stack',
  'test/scenarios/fleet',
  'test/node/leader/liveness/conditions.rack',
  'test/docs/real-commands',
  'test/scenarios/upkeep',
  'test/node/upgrade/binary.rack',
  'test/node/leader/voters/members.rack',
  'test/node/agent/host-units.rack',
  'test/node/leader/units/finished-jobs.rack',
  'test/tools/offline/recover.rack',
  'test/node/api/api.rack',
  'test/scenarios/history',
  'test/node/workloads/jobs/tables.rack',
  'test/node/agent/fencing.rack',
  'test/node/agent/restart.rack',
  'test/node/agent/shut-down.rack',
  'test/scenarios/untrusted',
  'test/node/secrets/secrets.rack',
  'test/node/enrol/ca-rotation.rack',
]

/** The long scenarios that `.ci/run` leaves out to save time. Run them after a change to their subject. */
const scenariosOutsideCi = [
  'test/node/leader/liveness/conditions.rack',
  'test/scenarios/upkeep',
  'test/node/upgrade/binary.rack',
]

/**
 * The groups run one after another, except that the group with `usesIdleTime` runs in parallel with the groups with
 * `hasIdleTime`, whose tests spend about a quarter of their time waiting.
 *
 * A group's `paths` are substrings of the paths of its files, and the files start in this order. A file that matches
 * several groups belongs to the last of them, unless it matches that group's `except`. `npm run test:unit` runs only
 * the groups with `isUnit`. `runInWorkers` explains the other options.
 */
export const groups = [
  // Each process runs the tests of its own directories (`shares`), so that it loads and compiles only a part of the
  // code. The third process mostly waits for sockets, timers and child processes. The tests that spawn child processes
  // come first in its list, because spawning is fastest while the heap is small.
  {
    name: 'parts',
    isUnit: true,
    processes: cores + 1,
    paths: ['test/'],
    shares: [
      [
        'test/node/api/',
        'test/platform/http/',
        'test/fuzz/kv-api',
        'test/fuzz/etcd-api',
        'test/openapi/',
        'test/docs/',
        ...regressionsOfTheApi,
        'test/tools/cli/',
      ],
      ['test/node/', 'test/core/', 'test/fuzz/'],
      ['test/history/', 'test/planted/', 'test/daemon/', 'test/platform/', 'test/'],
    ],
  },
  // V8 needs several seconds to compile the code of a simulated cluster, so these files run in the same
  // processes. Other tests do not run in these processes, because the simulation turns on a check of every scheduler
  // plan, which slows down planning.
  {
    name: 'simulated clusters',
    isUnit: true,
    usesIdleTime: true,
    processes: cores,
    paths: ['test/sim/seeds', '.sim.test.ts', 'test/sim/', 'test/regressions/'],
    except: [...regressionsOfTheApi, ...regressionsInRealTime],
  },
  // These mount loop devices. A mount namespace that another test creates meanwhile would get a copy of such a
  // mount, and keep the device in use. So the mounts are private.
  {
    name: 'real disks',
    isUnit: false,
    hasIdleTime: true,
    processes: cores + 1,
    ownMounts: true,
    paths: [
      'test/node/replica/disk-failures',
      'test/daemon/machine/disk-setup',
      'test/platform/host/block-devices',
      'test/regressions/data/move-drops-what-it-cannot-keep',
      'test/regressions/security/received-volume-data',
      'test/tools/offline/recover-fails',
      'test/contract/repository',
      'test/regressions/backups/real-restic',
    ],
  },
  {
    name: 'network namespaces',
    isUnit: false,
    hasIdleTime: true,
    processes: cores + 1,
    paths: [
      'test/etcd/',
      'test/contract/acme',
      'test/contract/bmc',
      'test/platform/bmc/',
      'test/tools/cli/bmc',
      'test/daemon/certificates',
      'test/tools/image/addresses',
      'test/tools/image/bond-options',
      'test/tools/image/clock',
      'test/tools/image/downloads',
      'test/tools/image/initramfs-disk',
      'test/node/boot/wake',
      'test/platform/network/address-probe',
      'test/platform/network/floating-addresses',
      'test/platform/network/interfaces',
      'test/platform/sockets/datagrams',
      'test/platform/overlay/device',
      'test/platform/syslog',
      'test/regressions/boot/laptops-of-another-network',
      'test/regressions/port-in-use',
      'test/daemon/one-node',
      'test/regressions/boot/rack-switched-on-together',
      'test/regressions/boot/machine-on-another-link',
      'test/regressions/boot/card-has-another-address',
    ],
  },
  // These need root and Debian packages. With more test clusters (racks) running than there are cores, nodes on a slow
  // computer miss their deadlines. The longest files come first, so that none of them runs alone at the end.
  {
    name: 'real engines, networks and firmware',
    isUnit: false,
    hasIdleTime: true,
    processes: cores,
    isolate: true,
    paths: [
      'test/scenarios/blank-machines',
      'test/scenarios/compose',
      'test/scenarios/volumes',
      ...longScenarios,
      '.rack.test.ts',
      'test/scenarios/',
      'test/dashboard/',
      'test/node/agent/real-',
      'test/node/boot/real-',
      'test/rack/',
      'test/systemd/',
      'test/docs/real-',
      'test/contract/containers',
      'test/contract/volume-store',
      'test/tools/cli/completion/real-shells',
      'test/platform/network/container-firewall',
      'test/contract/docker-run',
      'test/node/agent/images/real-',
      'test/platform/docker/private-registry',
      'test/prometheus/',
      'test/scripts/set-up',
      'test/grub/',
    ],
    except: ['test/rack/cli'],
  },
  // These tests run alone, because they measure time: a machine with a new address must reconnect within one second,
  // and the startup time of the binary is compared with that of an empty program.
  {
    name: 'tests that need idle processors',
    isUnit: false,
    processes: 1,
    isolate: true,
    paths: ['test/node/wire/addresses.rack', 'test/e2e/'],
  },
]

const positionIn = ({ paths }, file) => paths.findIndex((part) => file.includes(part))
const isExcepted = ({ except = [] }, file) => except.some((part) => file.includes(part))
const groupOf = (file) =>
  groups.findLast((group) => positionIn(group, file) >= 0 && !isExcepted(group, file))

const isLongScenario = (file) => longScenarios.some((part) => file.includes(part))

/** The options that select files, and the commands that pass them. */
const selections = {
  // `npm run test:unit`: the files that need neither root nor Debian packages.
  '--unit': (file) => groupOf(file).isUnit,
  // `npm run test:long -- scenarios`
  '--long': isLongScenario,
  // `.ci/run`
  '--ci': (file) => !scenariosOutsideCi.some((part) => file.includes(part)),
  '--all': () => true,
}

/**
 * Returns the sorted paths of the test files, relative to the repository. With filters, only paths that contain one of
 * them count. Throws a `UserError` for an unknown option, for more than one option, or if no file is selected.
 */
export function selectFiles(options, filters) {
  const [option = filters.length > 0 ? '--all' : undefined, ...others] = options
  const isSelected = option === undefined ? (file) => !isLongScenario(file) : selections[option]
  if (isSelected === undefined || others.length > 0) {
    throw new UserError(`Give at most one of these options: ${Object.keys(selections).join(', ')}.`)
  }
  const files = testFiles(filters).filter(isSelected)
  if (files.length === 0) throw new UserError('no test file has a path that contains a filter')
  return files
}

function testFiles(filters) {
  return filesUnder(inRoot('test'))
    .map((file) => path.relative(root, file))
    .filter((name) => name.endsWith('.test.ts'))
    .filter((name) => filters.length === 0 || filters.some((filter) => name.includes(filter)))
    .sort()
}

/** Returns the groups that have any of these files, each with its `files` in the order in which they start. */
export function groupFiles(files) {
  return groups
    .map((group) => ({
      ...group,
      files: files
        .filter((file) => groupOf(file) === group)
        .sort((a, b) => positionIn(group, a) - positionIn(group, b)),
    }))
    .filter((group) => group.files.length > 0)
}
