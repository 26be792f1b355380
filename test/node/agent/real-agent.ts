/** An agent in the test's process, for the Docker engine of a rack's host. */
import { KnownMachines } from '../../../src/node/cluster-state/known-machines.ts'
import { SeededRandom } from '../../support/random.ts'
import { clusterId } from '../../../src/base/ids.ts'
import { unknownSecretError } from '../../../src/core/trust/secret-access.ts'
import { Agent } from '../../../src/node/agent/agent.ts'
import { dockerContainers } from '../../../src/platform/docker/docker.ts'
import { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { dockerVolumes } from '../../../src/platform/docker/volumes.ts'
import { kernelEntropy } from '../../../src/platform/crypto/entropy.ts'
import { systemHost } from '../../../src/platform/host/host.ts'
import { resultDirectories } from '../../../src/platform/files/result-directories.ts'
import { directorySecretFiles } from '../../../src/platform/files/secret-files.ts'
import { engineSocket } from '../../../rack/host/engine.ts'
import { noMetrics } from '../../sim/ports/logs-and-metrics.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { noBlobs, SimulatedNetworks } from '../../sim/ports/engine/networks.ts'
import { SimulatedSystemd } from '../../sim/ports/host-units.ts'
import { SimulatedOverlay } from '../../sim/ports/overlay.ts'
import { SimulatedSocketServer } from '../../sim/ports/socket-server.ts'
import type { rackDependencies } from '../../rack/dependencies.ts'
import type { AgentOptions } from '../../../src/node/agent/agent-options.ts'
import { ownId } from './fixture.ts'
import { SimulatedFloatingDevice } from '../../sim/ports/floating-addresses.ts'
import { NameService } from '../../../src/node/agent/overlay/name-service.ts'
import { noVolumeStore } from '../../sim/ports/engine/volume-store.ts'
import { SimulatedAccessLogFiles } from '../../sim/ports/access-log-files.ts'

const facts: AgentOptions['facts'] = {
  name: 'n1',
  keyHash: 'a'.repeat(64),
  metadata: {},
  durable: true,
  version: '0.1.0',
  architecture: 'amd64',
  featureLevel: 1,
}

/** `initPid` is the first process of the host. */
export const realAgent = (
  deps: ReturnType<typeof rackDependencies>,
  initPid: number,
  options: Pick<AgentOptions, 'store'> & Partial<AgentOptions>,
): Agent =>
  new Agent({
    networks: new SimulatedNetworks(),
    volumes: dockerVolumes(new DockerConnection({ socketPath: engineSocket(initPid) })),
    volumeStore: noVolumeStore(),
    hostUnits: new SimulatedSystemd(deps.clock).connect(),
    overlay: new SimulatedOverlay(),
    kernelNetwork: new SimulatedOverlay(),
    floatingDevice: new SimulatedFloatingDevice().connect(deps.clock),
    names: new NameService({
      server: new SimulatedOverlay(),
      clock: deps.clock,
      entropy: kernelEntropy(),
      log: deps.log,
      signal: new AbortController().signal,
    }),
    socketServer: new SimulatedSocketServer(),
    blobs: noBlobs,
    proposeImage: () => Promise.reject(new Error('no leader')),
    copyImage: async () => false,
    machineId: ownId,
    clusterId: clusterId('c'.repeat(32)),
    containers: dockerContainers({ socketPath: engineSocket(initPid) }),
    disk: new SimulatedDisk(new SeededRandom(1)).mount(),
    fencer: {
      send: () => Promise.reject(new Error('no fencer')),
      extendIfRunning: async () => undefined,
    },
    clock: deps.clock,
    entropy: kernelEntropy(),
    host: systemHost(),
    log: deps.log,
    metrics: noMetrics,
    facts,
    address: () => '10.0.0.1',
    onDuplicateIdentity: () => undefined,
    fetchSecret: ({ name }) => Promise.reject(unknownSecretError(name)),
    resultDirectories: resultDirectories('/run/jangada/results', `/proc/${initPid}/root`),
    jobReports: {
      send: async () => undefined,
      isNeeded: async () => false,
      mayStart: async () => true,
    },
    accessLogFiles: new SimulatedAccessLogFiles(),
    proxyFiles: directorySecretFiles('/run/jangada/proxy-routes', `/proc/${initPid}/root`),
    fetchLogin: () => Promise.reject(new Error('no voter')),
    fetchCertificate: () => Promise.reject(new Error('no voter')),
    plainPort: 7380,
    secretFiles: directorySecretFiles('/run/jangada/secrets', `/proc/${initPid}/root`),
    heartbeats: { targets: () => [], send: () => Promise.reject(new Error('no voter')) },
    askUnconfirmed: async () => [],
    sendReports: () => Promise.reject(new Error('no voter')),
    memberId: () => 0,
    machines: new KnownMachines(),
    ...options,
  })
