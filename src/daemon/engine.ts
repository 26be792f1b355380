/** Connects a node to its container engine and to systemd. */
import path from 'node:path'
import type { Engine } from '../node/node-ports.ts'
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
import type { RegistryCredentials } from '../ports/engine/registry-auth.ts'
import type { UpConfig } from './config.ts'
import { SystemVolumeStore } from '../platform/volumes/volume-store.ts'

/** The cluster's `registryCredentials` take precedence over those of the machine's Docker client. */
export function openEngine(
  {
    dockerSocket,
    allowsEngineRestart,
    socketPath,
    stateDirectory,
    volumePool,
    volumePoolRoomBytes,
  }: UpConfig,
  registryCredentials: RegistryCredentials,
  signal: AbortSignal,
): Engine {
  const ownCredentials = dockerConfigCredentials()
  const containers = dockerContainers({
    socketPath: dockerSocket,
    allowsRestart: allowsEngineRestart,
    credentials: async (registry, abort) =>
      (await registryCredentials(registry)) ?? ownCredentials(registry, abort),
    signal,
  })
  const connection = new DockerConnection({ socketPath: dockerSocket, signal })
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
    volumeStore: new SystemVolumeStore({
      connection,
      poolDirectory: volumePool,
      poolRoomBytes: volumePoolRoomBytes,
      signal,
    }),
    socketServer: socketServer(path.join(path.dirname(socketPath), 'cluster-socket'), connection),
    overlay: new KernelOverlay(stateDirectory),
    resultDirectories: resultDirectories(path.join(stateDirectory, 'results')),
    archives: dockerArchives(connection),
    blobDirectories: blobDirectories(path.join(stateDirectory, 'files')),
  }
}
