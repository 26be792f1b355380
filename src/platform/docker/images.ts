/** The images of a Docker engine, and the disk space that they use. */
import path from 'node:path'
import type Docker from 'dockerode'
import type { ImageFacts } from '../../base/units/engine-facts.ts'
import { architectures } from '../../base/machines/architecture.ts'
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import { dockerHub, registryOfImage } from '../../base/units/registry-name.ts'
import type { DiskSpace, Images, RegistryImage } from '../../ports/engine/images.ts'
import type { RegistryCredentials } from '../../ports/engine/registry-auth.ts'
import { dockerHubKey } from './config.ts'
import type { DockerConnection } from './connection.ts'
import { engineError, faultDetails, isNotFoundError } from './errors.ts'
import { bodyOf, jsonLines } from './streams.ts'
import { type ContainerdFacts, readContainerdFacts } from '../engine/containerd.ts'
import { readDiskSpace } from '../host/limits.ts'
import { PullTimeouts, type PullReport } from './pull-timeouts.ts'
import { isRegistryDigest } from '../../base/units/image-digests.ts'

/** Removing an image deletes thousands of files, possibly on a slow disk that other containers use too. */
const removeTimeoutMs = 600_000
/** The name that the engine reports for an image without a name. */
const noName = '<none>:<none>'

export class DockerImages {
  readonly #connection: DockerConnection
  /** The path at which this process sees the engine's `/` directory. */
  readonly #root: string
  readonly #credentials: RegistryCredentials
  /** The directories with the engine's data. Undefined until the engine has reported them. */
  #dataDirectories: readonly string[] | undefined

  constructor(connection: DockerConnection, root: string, credentials: RegistryCredentials) {
    this.#connection = connection
    this.#root = root
    this.#credentials = credentials
  }

  async imageId(reference: string): Promise<string | undefined> {
    return (await this.#inspect(reference))?.Id
  }

  async imageNames(reference: string): Promise<readonly string[] | undefined> {
    const image = await this.#inspect(reference)
    return image && [...namesOf(image.RepoTags), ...(image.RepoDigests ?? [])]
  }

  async pull(
    reference: string,
    { limits, signal, onProgress }: Parameters<Images['pull']>[1],
  ): Promise<void> {
    const timeouts = new PullTimeouts(limits, signal)
    try {
      const authconfig = await this.#authFor(reference, timeouts.signal)
      const stream = await this.#connection.call((docker) =>
        docker.pull(reference, { abortSignal: timeouts.signal, ...(authconfig && { authconfig }) }),
      )
      for await (const item of jsonLines(bodyOf(stream))) {
        const report = item as PullReport
        const failure = report.errorDetail?.message ?? report.error
        if (failure !== undefined) throw new Error(failure)
        timeouts.handleReport(report)
        onProgress(timeouts.describe(report.status ?? ''))
      }
      // When a response is aborted before it is read, Node ends it as if it were complete.
      if (timeouts.reason !== undefined) throw new Error(timeouts.reason)
    } catch (error) {
      const { reason } = timeouts
      if (isJangadaError(error, 'JGD_ENGINE_DOWN') && reason === undefined) throw error
      throw pullError(reference, reason ?? reasonOf(error))
    } finally {
      timeouts.end()
    }
  }

  async resolve(reference: string, limitMs: number): Promise<RegistryImage> {
    try {
      const { Descriptor, Platforms } = await this.#connection.change(
        async (docker, abortSignal) => {
          const authconfig = await this.#authFor(reference, abortSignal)
          return inspectInRegistry(docker, reference, {
            abortSignal,
            ...(authconfig && { authconfig }),
          })
        },
        limitMs,
      )
      if (!isRegistryDigest(Descriptor.digest)) throw new Error('its digest is not a SHA-256')
      const isListed = (name: string): boolean =>
        (Platforms ?? []).some(({ os, architecture }) => os === 'linux' && architecture === name)
      return { digest: Descriptor.digest, architectures: architectures.filter(isListed) }
    } catch (error) {
      // The engine is silent for as long as it waits for the registry.
      const isLate = /no response within/.test(reasonOf(error))
      throw pullError(reference, isLate ? `no answer within ${limitMs / 1000} s` : reasonOf(error))
    }
  }

  /** The credentials for the registry of `reference`, in the engine's field names. */
  async #authFor(
    reference: string,
    signal: AbortSignal,
  ): Promise<Readonly<Record<string, string>> | undefined> {
    const registry = registryOfImage(reference)
    const auth = await this.#credentials(registry, signal)
    if (auth === undefined) return undefined
    const serveraddress = registry === dockerHub ? dockerHubKey : registry
    return 'identityToken' in auth
      ? { identitytoken: auth.identityToken, serveraddress }
      : { ...auth, serveraddress }
  }

  async list(): Promise<readonly ImageFacts[]> {
    const listed = await this.#connection.read((docker, abortSignal) =>
      docker.listImages({ abortSignal }),
    )
    // List the containers after the images, so that an image counts as in use if a container has started to
    // use it in between.
    const used = await this.#imagesInUse()
    return listed.map(({ Id: id, RepoTags: names, Size: sizeBytes }) => ({
      id,
      names: namesOf(names),
      sizeBytes,
      isInUse: used.has(id),
    }))
  }

  /**
   * Removes the image's names one by one and then its id, never by force. Without force, the engine itself checks again
   * that no container uses the image before it removes the last name.
   */
  async remove(id: string, names: readonly string[]): Promise<void> {
    const image = await this.#inspect(id)
    if (image === undefined) return
    const tags = namesOf(image.RepoTags)
    const otherName = tags.find((name) => !names.includes(name))
    if (otherName !== undefined)
      throw new JangadaError('JGD_CONFLICT', `image ${id} also has the name ${otherName}`)
    if ((await this.#imagesInUse()).has(id)) {
      throw new JangadaError('JGD_CONFLICT', `a container uses image ${id}`)
    }
    for (const each of [...tags, ...(image.RepoDigests ?? []), id]) await this.#removeOne(each)
  }

  async #removeOne(reference: string): Promise<void> {
    try {
      await this.#connection.change(
        (docker, abortSignal) => docker.getImage(reference).remove({ noprune: true, abortSignal }),
        removeTimeoutMs,
      )
    } catch (error) {
      // This reference may already be gone: removing the last name removes the image, and removing the last tag
      // removes the digest.
      if (!isNotFoundError(error)) throw error
    }
  }

  /**
   * Reads the data directories from the engine's `info`. They are cached, so that disk checks need no `info` request:
   * the engine does not answer `info` while a DNS lookup for a registry hangs. The cache is filled when the agent first
   * connects and requests `info`.
   */
  setDataDirectories(
    info: Readonly<Record<string, unknown>>,
    containerd: ContainerdFacts,
  ): readonly string[] {
    const { DockerRootDir, DriverStatus } = info as unknown as EngineData
    const usesContainerd = (DriverStatus ?? []).some(([, value]) => /containerd/.test(value))
    this.#dataDirectories = [DockerRootDir, ...(usesContainerd ? [containerd.dataDirectory] : [])]
    return this.#dataDirectories
  }

  async #readDataDirectories(): Promise<readonly string[]> {
    if (this.#dataDirectories !== undefined) return this.#dataDirectories
    const info = await this.#connection.info()
    return this.setDataDirectories(info, await readContainerdFacts(this.#root))
  }

  async diskSpace(): Promise<DiskSpace> {
    const directories = await this.#readDataDirectories()
    const spaces = await Promise.all(directories.map((each) => this.#spaceAt(each)))
    const [first, ...others] = spaces.filter((space) => space !== undefined)
    if (first === undefined) {
      throw new JangadaError(
        'JGD_NOT_FOUND',
        `the container engine has no data directory at ${directories.join(' or ')}`,
      )
    }
    return others.reduce((a, b) => (freeShare(b) < freeShare(a) ? b : a), first)
  }

  /** Undefined when the directory does not exist or its file system has no size. */
  async #spaceAt(directory: string): Promise<DiskSpace | undefined> {
    try {
      const space = await readDiskSpace(path.join(this.#root, directory))
      return space && { ...space, path: directory }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
      throw engineError(error)
    }
  }

  async #inspect(reference: string): Promise<Docker.ImageInspectInfo | undefined> {
    try {
      return await this.#connection.read((docker) => docker.getImage(reference).inspect())
    } catch (error) {
      if (isNotFoundError(error)) return undefined
      throw error
    }
  }

  /** The ids of the images that containers use. */
  async #imagesInUse(): Promise<ReadonlySet<string>> {
    const containers = await this.#connection.read((docker, abortSignal) =>
      docker.listContainers({ all: true, abortSignal }),
    )
    return new Set(containers.map(({ ImageID }) => ImageID))
  }
}

/** Implements `Images.tagImage`. */
export async function tagImage(
  connection: DockerConnection,
  id: string,
  name: string,
): Promise<void> {
  const colon = name.lastIndexOf(':')
  const parts = { repo: name.slice(0, colon), tag: name.slice(colon + 1) }
  await connection.change((docker) => docker.getImage(id).tag(parts))
}

interface Distribution {
  readonly Descriptor: { readonly digest: string }
  readonly Platforms?: readonly { readonly os: string; readonly architecture: string }[] | null
}

/** Sends a raw request, because dockerode's own method cannot be aborted. */
const inspectInRegistry = (
  docker: Docker,
  reference: string,
  options: { readonly abortSignal: AbortSignal; readonly authconfig?: object },
): Promise<Distribution> =>
  new Promise((resolve, reject) => {
    const request = {
      method: 'GET',
      path: `/distribution/${reference}/json`,
      statusCodes: { 200: true },
    }
    docker.modem.dial({ ...request, ...options }, (error, response) => {
      if (error) reject(error)
      else resolve(response as Distribution)
    })
  })

function pullError(reference: string, message: string): JangadaError {
  const login = mayNeedLogin(message)
    ? `; if the registry needs a login: jangada secret registry login ${registryOfImage(reference)}`
    : ''
  return new JangadaError('JGD_IMAGE_PULL', `cannot pull ${reference}: ${message}${login}`, {
    hint: 'check the name, and whether this machine can reach the registry',
    details: faultDetails(message),
  })
}

const reasonOf = (error: unknown): string =>
  (error instanceof Error ? error.message : String(error)).trim()

/**
 * True when the message may mean that a login is missing. Registries report an image as absent to clients
 * that are not allowed to see it.
 */
const mayNeedLogin = (message: string): boolean =>
  /no basic auth credentials|unauthorized|authentication required|access .*denied|forbidden/i.test(
    message,
  )

interface EngineData {
  readonly DockerRootDir: string
  readonly DriverStatus?: readonly (readonly [string, string])[] | null
}

const namesOf = (tags: readonly string[] | null | undefined): readonly string[] =>
  (tags ?? []).filter((name) => name !== noName)

const freeShare = ({ freeBytes, totalBytes, freeInodes, totalInodes }: DiskSpace): number =>
  Math.min(freeBytes / totalBytes, totalInodes === 0 ? 1 : freeInodes / totalInodes)
