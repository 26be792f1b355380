/** Runs Jangada or etcd as a service on the same three hosts, but never both at the same time. */
import path from 'node:path'
import { parseToken, formatBearer } from '../../../src/core/trust/token-text.ts'
import { sleep } from '../../../src/ports/clock.ts'
import { waitForNode, nodeService, clusterStateDir, jangadaPath } from '../../../rack/cluster.ts'
import { leaderOf } from '../../../rack/demo/expected-state.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { runOrThrow } from '../../../rack/processes/processes.ts'
import type { Rack } from '../../../rack/rack.ts'
import { until } from '../../../rack/until.ts'
import { etcdPrograms } from '../debian-programs.ts'
import type { Endpoint } from './connection.ts'
import type { LoadRequest, LoadReport, StoreName } from './load-request.ts'

export const members = ['n1', 'n2', 'n3'] as const
/** The host of the load generator. */
export const loadHost = 'n4'
export type Security = 'plain' | 'tls'

/** This directory is on the same file system as Jangada's log, not on the host's overlay file system. */
const etcdDirectory = '/var/lib/containerd/etcd'
const etcdService = 'etcd'
/**
 * etcd accepts only a Unix socket name of the form `HOST:PORT`, and creates the socket in its working
 * directory.
 */
const etcdSocketName = 'etcd:1'
const etcdSocketDirectory = '/run'
const apiPort = 7381
const clientPort = 2379
const peerPort = 2380
const readyTimeoutMs = 30_000
const generatorTimeoutMs = 600_000
/** The pause after a start, for elections and for opening files. */
const settleMs = 2000

export interface RunningStore {
  readonly name: StoreName
  /** The name of the service on the hosts. */
  readonly service: string
  /** The directory in which each member stores its data. */
  readonly directory: string
  load(
    request: Pick<LoadRequest, 'seed' | 'keyCount' | 'loads' | 'keysToRead'>,
  ): Promise<LoadReport>
  /** Kills all members at the same time with SIGKILL, and starts them again with their data. */
  killAllAndRestart(): Promise<void>
  stop(): Promise<void>
}

/** The rack starts with Jangada running. Call this before you measure etcd. */
export const stopJangada = (rack: Rack) => stopAll(rack, nodeService)

export const startStore = (rack: Rack, name: StoreName, security: Security) =>
  name === 'etcd' ? startEtcd(rack, security) : startJangada(rack, security)

async function startJangada(rack: Rack, security: Security): Promise<RunningStore> {
  const nodeCommand = (name: string) => [
    jangadaPath,
    'daemon',
    '--state-dir',
    clusterStateDir,
    '--name',
    name,
  ]
  const start = async (): Promise<void> => {
    await Promise.all(
      members.map((name) => rack.startService(name, nodeService, nodeCommand(name))),
    )
    await Promise.all(members.map((name) => waitForNode(rack, name)))
    await sleep(rack.clock, settleMs)
  }
  await start()
  const output = await rack.sh('n1', [jangadaPath, 'token', 'add', '--scope', 'admin', '--json'])
  const token = parseToken((JSON.parse(output) as { token: string }).token)
  const bearer = token === undefined || security === 'plain' ? {} : { bearer: formatBearer(token) }
  const leader = leaderOf(await statusOf(rack, 'n1'))
  const endpoints = await endpointsOf(rack, leader, security, {
    socket: '/run/jangada/jangada.sock',
    port: apiPort,
  })
  return {
    name: 'jangada',
    service: nodeService,
    directory: clusterStateDir,
    load: (request) =>
      runLoadGenerator(rack, { ...request, ...bearer, store: 'jangada', endpoints }),
    killAllAndRestart: async () => {
      await killAll(rack, nodeService)
      await start()
    },
    stop: async () => {
      await stopAll(rack, nodeService)
    },
  }
}

async function startEtcd(rack: Rack, security: Security): Promise<RunningStore> {
  const programs = await etcdPrograms()
  const etcdctl = [
    'env',
    'ETCDCTL_API=3',
    path.join(programs, 'etcdctl'),
    ...etcdctlFlags(security),
  ]
  for (const name of members) await rack.sh(name, ['rm', '-rf', etcdDirectory])
  const start = async (): Promise<void> => {
    const argvs = members.map((name) =>
      [
        'env',
        ['-C', etcdSocketDirectory],
        path.join(programs, 'etcd'),
        ...etcdFlags(rack, name, security),
      ].flat(),
    )
    await Promise.all(members.map((name, at) => rack.startService(name, etcdService, argvs[at])))
    const errorDetails = () => rack.logs('n1', etcdService, 20)
    const wait = { what: 'etcd has a leader', timeoutMs: readyTimeoutMs, errorDetails }
    await until(rack.clock, wait, async () => {
      const { code } = await rack.exec('n1', [...etcdctl, 'put', 'ready', 'yes'])
      return code === 0 ? true : undefined
    })
    await sleep(rack.clock, settleMs)
  }
  await start()
  const leader = await etcdLeader(rack, etcdctl)
  const endpoints = await endpointsOf(rack, leader, security, {
    socket: `${etcdSocketDirectory}/${etcdSocketName}`,
    port: clientPort,
  })
  return {
    name: 'etcd',
    service: etcdService,
    directory: etcdDirectory,
    load: (request) => runLoadGenerator(rack, { ...request, store: 'etcd', endpoints }),
    killAllAndRestart: async () => {
      await killAll(rack, etcdService)
      await start()
    },
    stop: async () => {
      await stopAll(rack, etcdService)
    },
  }
}

async function etcdLeader(rack: Rack, etcdctl: readonly string[]): Promise<string> {
  for (const name of members) {
    const status = await rack.sh(name, [...etcdctl, 'endpoint', 'status'])
    const [_endpoint, _id, _version, _size, isLeader] = status.split(', ')
    if (isLeader === 'true') return name
  }
  throw new Error('etcd has no leader')
}

const etcdctlFlags = (security: Security): string[] =>
  security === 'tls'
    ? [
        '--endpoints',
        `https://127.0.0.1:${clientPort}`,
        '--insecure-transport=false',
        '--insecure-skip-tls-verify',
      ]
    : ['--endpoints', `unix://${etcdSocketDirectory}/${etcdSocketName}`]

function etcdFlags(rack: Rack, name: string, security: Security): string[] {
  const scheme = security === 'tls' ? 'https' : 'http'
  const peerUrl = (host: string) => `${scheme}://${rack.host(host).address}:${peerPort}`
  const clientUrl =
    security === 'tls' ? `https://0.0.0.0:${clientPort}` : `unix://${etcdSocketName}`
  const advertisedUrl =
    security === 'tls' ? `https://${rack.host(name).address}:${clientPort}` : clientUrl
  const auto = security === 'tls' ? ['--auto-tls', '--peer-auto-tls'] : []
  const cluster = members.map((host) => `${host}=${peerUrl(host)}`).join(',')
  return [
    ['--name', name],
    ['--data-dir', etcdDirectory],
    ...auto,
    ['--listen-peer-urls', peerUrl(name)],
    ['--initial-advertise-peer-urls', peerUrl(name)],
    ['--listen-client-urls', clientUrl],
    ['--advertise-client-urls', advertisedUrl],
    ['--initial-cluster', cluster],
    ['--quota-backend-bytes', String(8 * 2 ** 30)],
    ['--logger', 'zap'],
    ['--log-level', 'error'],
  ].flat()
}

/**
 * The leader comes first, so that a single client talks to the leader of either store. A put through a follower
 * takes a quarter longer.
 */
async function endpointsOf(
  rack: Rack,
  leader: string,
  security: Security,
  { socket, port }: { readonly socket: string; readonly port: number },
): Promise<Endpoint[]> {
  const followers = members.filter((name) => name !== leader)
  return Promise.all(
    [leader, ...followers].map(async (name): Promise<Endpoint> => {
      if (security === 'tls') return { kind: 'tls', host: rack.host(name).address, port }
      return { kind: 'socket', path: `/proc/${await rack.initPid(name)}/root${socket}` }
    }),
  )
}

/**
 * Runs the load generator in the network namespace of `loadHost`. The generator reaches the members'
 * Unix sockets through `/proc`.
 */
async function runLoadGenerator(rack: Rack, request: LoadRequest): Promise<LoadReport> {
  const generator = path.join(import.meta.dirname, 'generator.ts')
  const inside = ['nsenter', '-t', String(await rack.initPid(loadHost)), '-n', '--']
  const argv = [...inside, process.execPath, generator, JSON.stringify(request)]
  return JSON.parse(await runOrThrow(argv, { timeoutMs: generatorTimeoutMs })) as LoadReport
}

async function killAll(rack: Rack, service: string): Promise<void> {
  await Promise.all(members.map((name) => rack.signalService(name, service, 'KILL')))
  // systemd restarts the service during this pause, so the caller's `start` only has to wait for readiness.
  await sleep(rack.clock, settleMs)
}

const stopAll = (rack: Rack, service: string) =>
  Promise.all(members.map((name) => rack.stopService(name, service)))
