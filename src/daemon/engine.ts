/**
 * Connects a node to its container engine, to systemd, and to the blobs: archives in the cluster with the files and
 * images of units.
 */
import { ownArchitecture } from '../platform/version.ts'
import path from 'node:path'
import type { AgentBlobs } from '../node/agent/resources/blobs.ts'
import type { Blobs } from '../node/blobs/blobs.ts'
import { Builds } from '../node/blobs/builds.ts'
import { PeerImages, type PeerImagesOptions } from '../node/peer-images/peer-images.ts'
import { isBinary } from '../platform/assets.ts'
import { blobDirectories } from '../platform/files/blob-directories.ts'
import { dockerArchives } from '../platform/docker/archives.ts'
import { socketServer } from '../platform/http/cluster-socket.ts'
import { dockerConfigCredentials } from '../platform/docker/config.ts'
import { DockerConnection } from '../platform/docker/connection.ts'
import { dockerNetworks } from '../platform/docker/networks.ts'
import { dockerVolumes } from '../platform/docker/volumes.ts'
import { dockerContainers } from '../platform/docker/docker.ts'
import { HostUnitRecords } from '../platform/host-units/records.ts'
import { SystemdHostUnits } from '../platform/host-units/systemd-host-units.ts'
import { KernelOverlay } from '../platform/overlay/device.ts'
import { resultDirectories } from '../platform/files/result-directories.ts'
import type { Images } from '../ports/engine/images.ts'
import type { RegistryCredentials } from '../ports/engine/registry-auth.ts'
import type { UpConfig } from './config.ts'
import { SystemVolumeStore } from '../platform/volumes/volume-store.ts'
import type { EnginePorts } from '../node/agent/agent-options.ts'

export interface EngineAccess extends EnginePorts {
  readonly agentBlobs: AgentBlobs
  readonly builds: Builds
  readonly peerImages: PeerImages
}

interface EngineOptions extends Pick<
  PeerImagesOptions,
  'machineId' | 'core' | 'clock' | 'entropy' | 'log'
> {
  readonly blobs: Blobs
  /** The cluster's registry credentials. They take precedence over those of the machine's Docker client. */
  readonly registryCredentials: RegistryCredentials
  /**
   * Pulls an image through the agent. The agent can then remove the image later: it removes only images that it pulled.
   */
  readonly pullImage: Images['pull']
  readonly signal: AbortSignal
}

export function openEngine(
  { dockerSocket, allowsEngineRestart, socketPath, stateDirectory, volumePool }: UpConfig,
  { blobs, registryCredentials, pullImage, signal, ...node }: EngineOptions,
): EngineAccess {
  const ownCredentials = dockerConfigCredentials()
  const containers = dockerContainers({
    socketPath: dockerSocket,
    allowsRestart: allowsEngineRestart,
    credentials: async (registry, abort) =>
      (await registryCredentials(registry)) ?? ownCredentials(registry, abort),
    signal,
  })
  const connection = new DockerConnection({ socketPath: dockerSocket, signal })
  const archives = dockerArchives(connection)
  return {
    containers,
    hostUnits: new SystemdHostUnits({
      records: new HostUnitRecords(path.dirname(socketPath)),
      engineSocket: path.resolve(dockerSocket),
      ownCommand: [process.execPath, ...(isBinary() ? [] : process.argv.slice(1, 2))],
      signal,
    }),
    networks: dockerNetworks(connection),
    volumes: dockerVolumes(connection),
    volumeStore: new SystemVolumeStore({ connection, poolDirectory: volumePool, signal }),
    socketServer: socketServer(path.join(path.dirname(socketPath), 'cluster-socket'), connection),
    overlay: new KernelOverlay(),
    resultDirectories: resultDirectories(path.join(stateDirectory, 'results')),
    agentBlobs: {
      read: (...args) => blobs.read(...args),
      directories: blobDirectories(path.join(stateDirectory, 'files')),
      loadImage: (...args) => archives.load(...args),
    },
    builds: new Builds({
      architecture: ownArchitecture(),
      blobs,
      archives,
      images: {
        imageId: (reference) => containers.imageId(reference),
        removeImage: (id, names) => containers.removeImage(id, names),
        pull: pullImage,
      },
    }),
    peerImages: new PeerImages({
      ...node,
      images: containers,
      archives,
    }),
  }
}
