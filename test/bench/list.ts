/**
 * The benchmarks of `npm run bench`, each with its full size and its smoke size. A benchmark is imported when it runs,
 * so that it cannot break the others.
 */
import { type Benchmark, defineBenchmark, resultFromFigures } from './benchmark.ts'
import { figureLines } from './figures.ts'
import { loadKinds } from './overload/load-request.ts'

const runs = { full: 3, smoke: 1 }
/** The number of different keys in a store. */
const keys = { full: 10_000, smoke: 100 }

const schedule = defineBenchmark({
  sizes: { sizes: { full: [100_000], smoke: [1000] }, runs, seed: { full: 1, smoke: 1 } },
  paths: { out: 'FILE' },
  async run(options, progress) {
    const { benchSchedule } = await import('./schedule/schedule.ts')
    const data = await benchSchedule(options, progress)
    return {
      data,
      lines: [`seed ${options.seed}`, ...figureLines(data.figures)],
      figures: data.figures,
    }
  },
})

const consensus = defineBenchmark({
  sizes: {
    runs,
    seconds: { full: 10, smoke: 1 },
    // The smoke size keeps the largest number of clients, because only that comes near the limits of a node.
    clients: { full: [1, 64, 256, 1000], smoke: [1000] },
    keys,
    warmUpSeconds: { full: 5, smoke: 1 },
  },
  choices: { peer: ['etcd'] },
  async run(options, progress) {
    const { benchConsensus, consensusFigures, consensusLines } =
      await import('./consensus/consensus.ts')
    const data = await benchConsensus(options, progress)
    return { data, lines: consensusLines(data), figures: consensusFigures(data) }
  },
})

const storeSize = defineBenchmark({
  sizes: { puts: { full: 1_000_000, smoke: 1000 }, keys, roundSeconds: { full: 5, smoke: 1 } },
  choices: { peer: ['etcd'] },
  async run(options, progress) {
    const { benchStoreSize, storeSizeFigures, storeSizeLines } =
      await import('./consensus/store-size.ts')
    const data = await benchStoreSize(options, progress)
    return { data, lines: storeSizeLines(data), figures: storeSizeFigures(data) }
  },
})

const etcdApi = defineBenchmark({
  sizes: { runs, seconds: { full: 10, smoke: 1 }, keys },
  paths: { baseline: 'BINARY' },
  async run(options, progress) {
    const { benchEtcdApi } = await import('./etcd-api/etcd-api.ts')
    return benchEtcdApi(options, progress)
  },
})

const leaderLoss = defineBenchmark({
  sizes: { cuts: { full: 20, smoke: 1 } },
  async run({ cuts }, progress) {
    const { benchLeaderLoss } = await import('./leader-loss.ts')
    return resultFromFigures(await benchLeaderLoss(cuts, progress))
  },
})

const stability = defineBenchmark({
  sizes: { minutes: { full: 10, smoke: 0.05 }, idleSeconds: { full: 15, smoke: 1 } },
  async run(options, progress) {
    const { benchStability } = await import('./stability.ts')
    return resultFromFigures(await benchStability(options, progress))
  },
})

const overload = defineBenchmark({
  sizes: { seconds: { full: 20, smoke: 2 }, settleSeconds: { full: 5, smoke: 0 } },
  choices: { loads: loadKinds },
  paths: { baseline: 'BINARY' },
  async run(options, progress) {
    const { benchOverload } = await import('./overload/overload.ts')
    const loads = loadKinds.filter((kind) => options.loads.includes(kind))
    return resultFromFigures(await benchOverload({ ...options, loads }, progress))
  },
})

const failover = defineBenchmark({
  sizes: {
    cuts: { full: 20, smoke: 1 },
    nomadCuts: { full: 4, smoke: 1 },
    swarmCuts: { full: 0, smoke: 0 },
    dockerOnlyRounds: { full: 5, smoke: 1 },
  },
  paths: { baseline: 'BINARY' },
  async run({ baseline, ...options }, progress) {
    const { benchFailover, benchFailoverAgainst } = await import('./failover.ts')
    return resultFromFigures(
      baseline === undefined
        ? await benchFailover(options, progress)
        : await benchFailoverAgainst({ cuts: options.cuts, baseline }, progress),
    )
  },
})

const address = defineBenchmark({
  sizes: { cuts: { full: 10, smoke: 1 } },
  async run({ cuts }, progress) {
    const { benchAddress } = await import('./address.ts')
    return resultFromFigures(await benchAddress(cuts, progress))
  },
})

const footprint = defineBenchmark({
  sizes: {
    units: { full: 20, smoke: 2 },
    settleSeconds: { full: 60, smoke: 0 },
    samples: { full: 5, smoke: 1 },
    zstdLevel: { full: 19, smoke: 1 },
    hosts: { full: 14, smoke: 4 },
    idleSeconds: { full: 120, smoke: 15 },
  },
  choices: { only: ['size', 'idle'] },
  paths: { baseline: 'BINARY' },
  async run({ only, ...options }, progress) {
    const { benchFootprint } = await import('./footprint.ts')
    const { benchIdle } = await import('./idle.ts')
    return resultFromFigures([
      ...(only.includes('size') ? await benchFootprint(options, progress) : []),
      ...(only.includes('idle') ? await benchIdle(options, progress) : []),
    ])
  },
})

const settled = defineBenchmark({
  sizes: {
    units: { full: 1000, smoke: 10 },
    seconds: { full: 120, smoke: 2 },
    changes: { full: 20, smoke: 2 },
    settleSeconds: { full: 30, smoke: 0 },
  },
  async run(options, progress) {
    const { benchSettled } = await import('./settled/settled.ts')
    const data = await benchSettled(options, progress)
    return { data, lines: figureLines(data.figures), figures: data.figures }
  },
})

const compose = defineBenchmark({
  sizes: { runs, services: { full: 10, smoke: 1 }, checkSeconds: { full: 10, smoke: 1 } },
  async run(options, progress) {
    const { benchCompose } = await import('./compose.ts')
    return resultFromFigures(await benchCompose(options, progress))
  },
})

const composeConfig = defineBenchmark({
  sizes: { calls: { full: 50, smoke: 2 }, services: { full: 50, smoke: 2 } },
  async run(options) {
    const { benchComposeConfig } = await import('./compose-config.ts')
    return resultFromFigures(await benchComposeConfig(options))
  },
})

const rollout = defineBenchmark({
  sizes: {
    runs,
    services: { full: 10, smoke: 2 },
    replicas: { full: 30, smoke: 2 },
    storedReplicas: { full: 200, smoke: 2 },
    largeReplicas: { full: 250, smoke: 2 },
  },
  paths: { baseline: 'BINARY' },
  async run(options, progress) {
    const { benchRollout } = await import('./rollout.ts')
    return resultFromFigures(await benchRollout(options, progress))
  },
})

const command = defineBenchmark({
  sizes: { calls: { full: 50, smoke: 2 } },
  paths: { baseline: 'BINARY' },
  async run(options) {
    const { benchCommand } = await import('./command.ts')
    return resultFromFigures(await benchCommand(options))
  },
})

const ports = defineBenchmark({
  sizes: { runs, roundsPerRun: { full: 5, smoke: 1 } },
  async run(options, progress) {
    const { benchPorts } = await import('./ports.ts')
    return resultFromFigures(await benchPorts(options, progress))
  },
})

const https = defineBenchmark({
  sizes: {
    runs: { full: 5, smoke: 1 },
    rate: { full: 200, smoke: 50 },
    load: { full: 25, smoke: 0 },
  },
  async run(options, progress) {
    const { benchHttps } = await import('./https.ts')
    return resultFromFigures(await benchHttps(options, progress))
  },
})

const proxyReload = defineBenchmark({
  sizes: { changes: { full: 40, smoke: 2 }, hostNames: { full: 3, smoke: 1 } },
  async run(options) {
    const { benchProxyReload } = await import('./proxy-reload.ts')
    return resultFromFigures(await benchProxyReload(options))
  },
})

const proxyRequests = defineBenchmark({
  sizes: { rounds: { full: 31, smoke: 1 } },
  paths: { baseline: 'BINARY' },
  async run(options, progress) {
    const { benchProxyRequests } = await import('./proxy-requests.ts')
    return resultFromFigures(await benchProxyRequests(options, progress))
  },
})

const networks = defineBenchmark({
  sizes: {
    rounds: { full: 15, smoke: 1 },
    networks: { full: 500, smoke: 20 },
    changes: { full: 1200, smoke: 40 },
  },
  choices: { only: ['requests', 'changes'] },
  async run({ only, rounds, ...sizes }, progress) {
    const { measureRequests } = await import('./networks/requests.ts')
    const { measureChanges } = await import('./networks/changes.ts')
    return resultFromFigures([
      ...(only.includes('requests') ? await measureRequests(rounds, progress) : []),
      ...(only.includes('changes') ? await measureChanges(sizes, progress) : []),
    ])
  },
})

const jobs = defineBenchmark({
  sizes: {
    rows: { full: 1000, smoke: 6 },
    trialRows: { full: 96, smoke: 3 },
    parallelisms: { full: [6, 16, 48], smoke: [3] },
    people: { full: 100, smoke: 2 },
    speedUp: { full: 1, smoke: 12 },
  },
  choices: { only: ['rows', 'people'] },
  paths: { baseline: 'BINARY' },
  async run({ only, baseline, ...options }, progress) {
    const { benchJobRows, benchJobRowsAgainst } = await import('./jobs.ts')
    if (baseline !== undefined)
      return resultFromFigures(await benchJobRowsAgainst(options, baseline, progress))
    const { benchPeople } = await import('./jobs-people.ts')
    return resultFromFigures([
      ...(only.includes('rows') ? await benchJobRows(options, progress) : []),
      ...(only.includes('people') ? await benchPeople(options, progress) : []),
    ])
  },
})

const dashboard = defineBenchmark({
  sizes: {
    seconds: { full: 20, smoke: 2 },
    changes: { full: 30, smoke: 2 },
    instances: { full: 9, smoke: 2 },
    machines: { full: 2000, smoke: 80 },
    units: { full: 50_000, smoke: 1000 },
    views: { full: 5, smoke: 1 },
    scrollSeconds: { full: 4, smoke: 1 },
    runs,
    containers: { full: 50, smoke: 2 },
    linesEach: { full: 20_000, smoke: 1000 },
  },
  choices: { only: ['rack', 'large', 'logs'] },
  async run({ only, ...options }, progress) {
    const { benchDashboardOnRack } = await import('./dashboard/on-rack.ts')
    const { benchLargeDashboard } = await import('./dashboard/large.ts')
    const { benchLogs } = await import('./dashboard/logs.ts')
    return resultFromFigures([
      ...(only.includes('rack') ? await benchDashboardOnRack(options, progress) : []),
      ...(only.includes('large') ? await benchLargeDashboard(options, progress) : []),
      ...(only.includes('logs') ? await benchLogs(options, progress) : []),
    ])
  },
})

const volumes = defineBenchmark({
  sizes: {
    runs,
    megabytes: { full: 1000, smoke: 10 },
    drainMegabytes: { full: [100, 5000], smoke: [10] },
    seconds: { full: 20, smoke: 1 },
  },
  choices: { only: ['round', 'drain', 'transfer', 'pool'] },
  async run(options, progress) {
    const { benchVolumes } = await import('./volumes/volumes.ts')
    return resultFromFigures(await benchVolumes(options, progress))
  },
})

const reboot = defineBenchmark({
  sizes: { runs: { full: 3, smoke: 1 } },
  paths: { baseline: 'BINARY' },
  async run(options, progress) {
    const { benchReboot } = await import('./volumes/reboot.ts')
    return resultFromFigures(await benchReboot(options, progress))
  },
})

const boot = defineBenchmark({
  sizes: { runs, stormMachines: { full: 600, smoke: 50 }, tftpClients: { full: 10, smoke: 1 } },
  choices: { only: ['dhcp', 'files'] },
  async run(options, progress) {
    const { benchBoot } = await import('./boot/boot.ts')
    return resultFromFigures(await benchBoot(options, progress))
  },
})

const powerOn = defineBenchmark({
  sizes: { runs, quickImage: { full: 0, smoke: 1 } },
  paths: { baseline: 'CHECKOUT' },
  async run({ quickImage, ...options }, progress) {
    const { benchPowerOn } = await import('./boot/power-on.ts')
    return resultFromFigures(
      await benchPowerOn({ ...options, isQuickImage: quickImage > 0 }, progress),
    )
  },
})

const scale = defineBenchmark({
  sizes: {
    machines: { full: [10, 100, 300], smoke: [10] },
    // For each number of machines. 0 means 20 units for each machine.
    units: { full: 0, smoke: 0 },
    idleSeconds: { full: 600, smoke: 2 },
  },
  choices: { only: ['idle', 'commands', 'update', 'leader', 'rack', 'site'] },
  paths: { clone: 'CLONE' },
  async run(options, progress) {
    const { benchScale } = await import('./scale/scale.ts')
    return resultFromFigures(await benchScale(options, progress))
  },
})

const leaderCost = defineBenchmark({
  sizes: {
    machines: { full: 20, smoke: 2 },
    units: { full: 1200, smoke: 24 },
    idleSeconds: { full: 10, smoke: 1 },
  },
  choices: { only: ['step', 'jangada', 'nomad'] },
  paths: { baseline: 'CLONE' },
  async run(options, progress) {
    const { benchLeaderCost } = await import('./leader-cost/leader-cost.ts')
    return resultFromFigures(await benchLeaderCost(options, progress))
  },
})

/** By name, in the order in which `all` runs them. */
export const benchmarks: ReadonlyMap<string, Benchmark> = new Map(
  Object.entries({
    schedule,
    consensus,
    'store-size': storeSize,
    'etcd-api': etcdApi,
    'leader-loss': leaderLoss,
    stability,
    overload,
    failover,
    address,
    footprint,
    settled,
    scale,
    'leader-cost': leaderCost,
    compose,
    'compose-config': composeConfig,
    rollout,
    command,
    ports,
    https,
    'proxy-reload': proxyReload,
    'proxy-requests': proxyRequests,
    networks,
    jobs,
    volumes,
    reboot,
    dashboard,
    boot,
    'power-on': powerOn,
  }),
)
