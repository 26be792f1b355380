/** Adds volumes to a Docker engine and takes them out of it, without copying or deleting their data. */
import { randomUUID } from 'node:crypto'
import { readdir } from 'node:fs/promises'
import path from 'node:path'
import { EngineRefusal, JangadaError } from '../../base/errors.ts'
import { clusterLabel } from '../../base/units/container-spec.ts'
import type { VolumeDescription } from '../../ports/engine/volume-store.ts'
import type { DockerConnection } from '../docker/connection.ts'
import { isNotFoundError } from '../docker/errors.ts'
import { bindOptions, factsOf, holderName } from '../docker/volumes.ts'
import { exists, move } from './area.ts'
import { runScript } from './scripts.ts'
import { ifMissing } from '../files/missing.ts'

type Labels = VolumeDescription['labels']

export interface EngineVolume {
  readonly name: string
  readonly labels: Labels
  /** The directory with the data. It is the mount point unless the volume is in the pool. */
  readonly path: string
  readonly mountPoint: string
}

const mayRun = (state: string): boolean => !['created', 'exited', 'dead'].includes(state)

export class EngineVolumes {
  readonly #connection: DockerConnection
  #stuck: string | undefined

  constructor(connection: DockerConnection) {
    this.#connection = connection
  }

  /** See `VolumeStore.takeStuckVolume`. */
  takeStuck(): string | undefined {
    const name = this.#stuck
    this.#stuck = undefined
    return name
  }

  /** Rejects with JGD_VOLUME_TIED if the data is not the engine's own. */
  async find(name: string): Promise<EngineVolume | undefined> {
    const found = await this.#connection
      .read((docker, abortSignal) => docker.getVolume(name).inspect({ abortSignal }))
      .catch(ifNotFound)
    if (found === undefined) return undefined
    const { customSetting, labels = {} } = factsOf(found)
    if (customSetting !== undefined)
      throw new JangadaError('JGD_VOLUME_TIED', `volume ${name} has ${customSetting}`)
    const { Options, Mountpoint } = found
    return { name, labels, path: Options?.['device'] ?? Mountpoint, mountPoint: Mountpoint }
  }

  async containersOf(name: string): Promise<VolumeDescription['containers']> {
    const all = await this.#connection.read((docker, abortSignal) =>
      docker.listContainers({ all: true, filters: { volume: [name] }, abortSignal }),
    )
    const users: VolumeDescription['containers'][number][] = []
    for (const { Id, Names, State, Labels: labels } of all) {
      const user = { name: Names[0]?.slice(1) ?? '', clusterId: labels[clusterLabel] }
      if (user.name === holderName(name)) continue
      // One container that runs for certain keeps the volume in use, so the others need no inspection.
      const isInUse = users.some(({ isRunning }) => isRunning)
      users.push({ ...user, isRunning: mayRun(State) && (isInUse || (await this.#mayRun(Id))) })
    }
    return users
  }

  /** The engine's list may be out of date, even for good: `findings/docker-list-freezes-on-a-read-only-disk.sh`. */
  async #mayRun(id: string): Promise<boolean> {
    const found = await this.#connection
      .read((docker, abortSignal) => docker.getContainer(id).inspect({ abortSignal }))
      .catch(ifNotFound)
    return found !== undefined && mayRun(found.State.Status)
  }

  /** A directory in the pool stays where it is. Any other one becomes the engine's. */
  async add(name: string, labels: Labels, directory: string, isPooled: boolean): Promise<void> {
    const DriverOpts = isPooled ? bindOptions(directory) : {}
    await this.#connection.change((docker) =>
      docker.createVolume({ Name: name, Driver: 'local', DriverOpts, Labels: labels }),
    )
    // The engine ignores the request if somebody has just created a volume of this name.
    const created = await this.find(name)
    if (created === undefined || created.path !== (isPooled ? directory : created.mountPoint))
      throw new JangadaError('JGD_CONFLICT', `another program has changed volume ${name}`)
    if (!isPooled) await move(directory, created.path)
  }

  /** Moves the data of plain volumes into `aside`. Changes nothing while a container uses one of the volumes. */
  async remove(volumes: readonly EngineVolume[], aside: string): Promise<void> {
    for (const { name } of volumes) {
      const [user] = await this.containersOf(name)
      if (user === undefined) continue
      throw new JangadaError('JGD_CONFLICT', `the container ${user.name} uses volume ${name}`, {
        hint: `remove it on its machine: docker rm -f ${user.name}`,
      })
    }
    for (const volume of volumes) await this.#remove(volume, aside)
  }

  async #remove({ name, path: data, mountPoint }: EngineVolume, aside: string): Promise<void> {
    const hasFiles = ((await readdir(mountPoint).catch(ifMissing)) ?? []).length > 0
    const isTaken = await exists(path.join(aside, name))
    const place = path.join(aside, isTaken ? `${name.slice(0, 200)}.${randomUUID()}` : name)
    const movesData = hasFiles && data === mountPoint
    if (movesData) await move(data, place)
    // An engine that was restarted can lose count of its mounts, and would delete the files through one that is left.
    else if (hasFiles) {
      // Only the exit code 32 says that it is no mount point.
      const text = `while umount "$1" 2>/dev/null; do :; done
status=0; mountpoint -q "$1" || status=$?; [ $status = 32 ]`
      await runScript({ what: `unmount volume ${name}`, text, args: [mountPoint] })
    }
    try {
      const connection = this.#connection
      await connection
        .change((docker) => docker.getContainer(holderName(name)).remove())
        .catch(ifNotFound)
      await connection.change((docker) => docker.getVolume(name).remove()).catch(ifNotFound)
      if (this.#stuck === name) this.#stuck = undefined
    } catch (error) {
      // Only after a refusal is it certain that the engine will not delete the directory.
      if (movesData && error instanceof EngineRefusal) await move(place, data)
      if (!(error instanceof EngineRefusal) || !error.message.includes('has active mounts'))
        throw error
      // See `findings/docker-keeps-a-volume-after-live-restore.sh`.
      this.#stuck = name
      const message = `the engine counts a mount of volume ${name}, which no container uses. If this lasts, run "systemctl restart docker" on its machine`
      throw new JangadaError('JGD_CONFLICT', message, { cause: error })
    }
  }
}

function ifNotFound(error: unknown): undefined {
  if (!isNotFoundError(error)) throw error
}
