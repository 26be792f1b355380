/**
 * `npm test [-- FILTER…]`: sets up and builds the project, then runs every test/**\/*.test.ts, or only the
 * files whose paths contain a filter. `npm run test:unit [-- FILTER…]` runs only the files that need neither
 * root nor Debian packages. The last line is `N passed, N failed`, which counts assertions.
 */
import path from 'node:path'
import { buildBinary } from './lib/binary.mjs'
import { UserError, filesUnder, inRoot, root, runMain } from './lib/project.mjs'
import { setUp } from './lib/setup.mjs'
import { TestReport } from './lib/test-report.mjs'
import { isInterrupted, runInWorkers } from './lib/test-workers.mjs'

/**
 * The number of files that run in parallel: the cores of the smallest machine on which the tests must run
 * well.
 */
const cores = 2

/** These use a real API and no simulated cluster, so they run where fastify and the CLI are loaded already. */
const regressionsOfTheApi = [
  'test/regressions/boot/boot-node-does-not-recognise',
  'test/regressions/security/a-forged-certificate',
  'test/regressions/security/idle-connections',
  'test/regressions/security/pending-machine',
  'test/regressions/security/revoked-token',
  'test/regressions/security/worker-suggests',
  'test/regressions/start-replace-returns',
]

/**
 * The groups run one after another. A group's `paths` are parts of the paths of its files, and the
 * files start in this order. A file that fits several groups belongs to the last of them, unless it fits that
 * group's `except`. `npm run test:unit` runs only the groups with `isUnit`. `runInWorkers` explains the other
 * options.
 */
const groups = [
  // Each process has its own subjects, so that it loads and compiles only a part of the code. The third process
  // mostly waits for sockets, timers and child processes. It starts them fastest while its heap is small.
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
      ['test/history/', 'test/daemon/', 'test/platform/', 'test/'],
    ],
  },
  // V8 needs several seconds to compile the code of a simulated cluster, so these files run in the same
  // processes. The others do not run there, because the simulation checks every plan, which makes plans slow.
  {
    name: 'simulated clusters',
    isUnit: true,
    processes: cores,
    paths: ['test/sim/seeds', 'test/planted/', '.sim.test.ts', 'test/sim/', 'test/regressions/'],
    except: regressionsOfTheApi,
  },
  // These mount loop devices. A mount namespace that another test creates meanwhile would get a copy of such a
  // mount, and keep the device in use. So the mounts are private.
  {
    name: 'real disks',
    isUnit: false,
    processes: cores + 1,
    ownMounts: true,
    paths: [
      'test/node/replica/disk-failures',
      'test/daemon/machine/disk-setup',
      'test/platform/host/block-devices',
      'test/tools/offline/recover-fails',
    ],
  },
  {
    name: 'network namespaces',
    isUnit: false,
    processes: cores + 1,
    paths: [
      'test/etcd/',
      'test/tools/image/addresses',
      'test/tools/image/downloads',
      'test/tools/image/initramfs-disk',
      'test/node/boot/wake',
      'test/platform/network/address-probe',
      'test/platform/network/interfaces',
      'test/platform/sockets/datagrams',
      'test/platform/overlay/device',
      'test/platform/syslog',
      'test/regressions/boot/laptops-of-another-network',
      'test/regressions/port-in-use',
      'test/daemon/one-node',
      'test/regressions/boot/rack-switched-on-together',
    ],
  },
  // These need root and Debian packages. With more racks than cores, nodes on a slow computer miss their
  // deadlines. The longest files come first, so that none of them runs alone at the end.
  {
    name: 'real engines, networks and firmware',
    isUnit: false,
    processes: cores,
    isolate: true,
    paths: [
      'test/scenarios/blank-machines',
      'test/scenarios/stack',
      'test/scenarios/compose',
      'test/node/leader/liveness/conditions.rack',
      'test/scenarios/fleet',
      'test/node/api/api.rack',
      'test/node/enrol/ca-rotation.rack',
      'test/scenarios/failover',
      'test/node/agent/fencing.rack',
      'test/scenarios/history',
      'test/node/agent/host-units.rack',
      'test/node/jobs/tables.rack',
      'test/node/leader/units/finished-jobs.rack',
      'test/node/leader/voters/members.rack',
      'test/tools/offline/recover.rack',
      'test/node/agent/restart.rack',
      'test/node/secrets/secrets.rack',
      'test/scenarios/untrusted',
      '.rack.test.ts',
      'test/scenarios/',
      'test/docs/real-',
      'test/dashboard/',
      'test/tools/rack/',
      'test/grub/',
      'test/node/boot/real-',
      'test/node/agent/real-',
      'test/node/agent/images/real-',
      'test/systemd/',
      'test/prometheus/',
      'test/contract/containers',
      'test/contract/docker-run',
      'test/platform/network/container-firewall',
      'test/platform/docker/private-registry',
      'test/scripts/set-up',
      'test/tools/cli/completion/real-shells',
    ],
  },
  // Nothing runs beside these. A machine with a new address has one second to connect again, and the start time of
  // the binary is compared with that of an empty program.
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

function testFiles(filters) {
  return filesUnder(inRoot('test'))
    .map((file) => path.relative(root, file))
    .filter((name) => name.endsWith('.test.ts'))
    .filter((name) => filters.length === 0 || filters.some((filter) => name.includes(filter)))
    .sort()
}

await runMain(async () => {
  const filters = process.argv.slice(2).filter((word) => word !== '--unit')
  const isUnitOnly = process.argv.includes('--unit')
  const files = testFiles(filters).filter((name) => !isUnitOnly || groupOf(name).isUnit)
  if (files.length === 0) throw new UserError('no test file has a path that contains a filter')
  await setUp({ machine: !isUnitOnly })
  const report = new TestReport(inRoot('.cache/test.log'))
  if (files.some((name) => !groupOf(name).isUnit)) await buildBinary()

  for (const group of groups) {
    const groupFiles = files
      .filter((file) => groupOf(file) === group)
      .sort((a, b) => positionIn(group, a) - positionIn(group, b))
    if (groupFiles.length === 0) continue
    report.beginGroup(group.name, groupFiles.length)
    const options = { ...group, isQuick: isUnitOnly }
    const codes = await runInWorkers(groupFiles, options, (file) => report.addFile(file))
    report.endGroup(codes)
    if (codes.some(isInterrupted)) break
  }
  return report.end() ? 0 : 1
})
