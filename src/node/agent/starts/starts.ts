/** Starts a unit within `TimeoutStartSec=`: pulls missing images, creates the container and starts it. */
import { readableImageName } from '../../../base/units/blobs.ts'
import {
  type ContainerSpec,
  keptVolumePrefix,
  type Mount,
} from '../../../base/units/container-spec.ts'
import type { PinnedImage } from '../../../base/units/image-digests.ts'
import { describeError, isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { UnitName } from '../../../base/ids.ts'
import {
  engineNameOf,
  engineInstanceLabel,
  leftoverName,
  nameWithHash,
  postStartSuffix,
  preStartSuffix,
  registryDigestLabel,
  unitContainerLabel,
} from '../../../core/reconcile/labels.ts'
import { recordFailedStart, clearStoppedOnPurpose } from '../../../core/reconcile/history.ts'
import type {
  Action,
  DesiredUnit,
  StartFailure,
  StartProgress,
  UnitHistory,
  UpdateObstacle,
} from '../../../core/reconcile/types.ts'
import { sleepsBeforeStart } from '../../../core/units/container.ts'
import { defaultHostnameOf, mountsData } from '../../../core/units/default-hostname.ts'
import { preStartContainerOf } from '../../../core/units/hooks.ts'
import { redactValues } from '../../../core/units/redaction.ts'
import { defaultTimeoutMs } from '../../../core/units/sections/service.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import { type Containers, faultOf } from '../../../ports/engine/containers.ts'
import type { CopyImage, PullLimits } from '../../../ports/engine/images.ts'
import type { Attachment, Attachments } from '../exec/attachments.ts'
import { type Fence, type Permit, StartNotAllowed } from '../fence.ts'
import type { JobInstances } from '../job-instances.ts'
import type { KeptVolumes } from '../volumes/kept-volumes.ts'
import type { ClusterSocket } from '../overlay/cluster-socket.ts'
import type { UnitAddresses } from '../overlay/unit-addresses.ts'
import { type LocalImage, PinnedImages, type ProposeImage } from '../images/pinned-images.ts'
import { PullQueue } from '../images/pull-queue.ts'
import { StartTimeout } from './timeout.ts'
import { AdaptiveStartLimit } from './adaptive-limit.ts'
import type { UnitBlobs } from '../resources/blobs.ts'
import type { UnitNetworks } from '../resources/networks.ts'
import type { PrivilegedObjects } from '../resources/privileged-objects.ts'
import type { UnitSecrets } from '../resources/secrets.ts'
import {
  type ContainerContext,
  type ReadyContainer,
  resolveContainer,
  containerForStart,
} from '../unit-container.ts'

export const pullLimits: PullLimits = {
  /** For a unit that sets no limit. */
  totalMs: 3_600_000,
  /** Equal to the default start timeout. */
  registryResponseMs: defaultTimeoutMs,
  /**
   * The wait for one of the engine's few download slots. Long, because the pulls that occupy the slots may
   * have large images to download.
   */
  downloadQueueMs: 600_000,
  /** Matches kubelet's `--image-pull-progress-deadline`. */
  stallMs: 60_000,
}
/** For an optional pull of an image that is already present: the start need not wait for a newer image. */
const optionalPullLimits: PullLimits = {
  ...pullLimits,
  registryResponseMs: 5_000,
  downloadQueueMs: 5_000,
}

export interface StartsOptions extends ContainerContext {
  readonly containers: Omit<Containers, 'pull'>
  /** Like `Containers.pull`. */
  readonly pull: Containers['pull']
  readonly copyImage: CopyImage
  readonly proposeImage: ProposeImage
  readonly attachments: Pick<Attachments, 'waitForClient'>
  readonly clock: Clock
  readonly fence: Pick<Fence, 'requireContact' | 'permit' | 'guard' | 'startEnded'>
  /** Lists the engine's containers again. Resolves when a listing that began after this call is complete. */
  readonly refresh: () => Promise<void>
  /** Called before the removal of an exited container. Never rejects. */
  readonly beforeRemoval: (unit: UnitName, containerId: string) => Promise<void>
  /** Rejects with `StartNotAllowed` while something on this machine forbids the start. */
  readonly requireStartAllowed: (spec: ContainerUnitSpec, container: ContainerSpec) => Promise<void>
  /** Rejects with `StartNotAllowed` while the unit's old container must stay, because this one could not start. */
  readonly requireReplacementAllowed: StartsOptions['requireStartAllowed']
  /** Resolves when the machine has everything that the container needs. Rejects when `signal` aborts. */
  readonly prepare: (
    unit: UnitName,
    container: ContainerSpec,
    report: (message: string) => void,
    signal: AbortSignal,
  ) => Promise<void>
  readonly secrets: Pick<UnitSecrets, 'addToContainer' | 'fetchAhead' | 'redact'>
  readonly blobs: Pick<UnitBlobs, 'addToContainer' | 'unpack'>
  readonly jobInstances: Pick<JobInstances, 'addToContainer'>
  readonly networks: Pick<UnitNetworks, 'create' | 'addToContainer'>
  readonly privilegedObjects: Pick<PrivilegedObjects, 'requireMayCreate'>
  readonly keptVolumes: Pick<KeptVolumes, 'addToContainer'>
  readonly clusterSocket: Pick<ClusterSocket, 'addToContainer' | 'link'>
  readonly addresses: Pick<UnitAddresses, 'addToContainer' | 'waitUntilWithdrawn'>
  /**
   * True while a container on this machine is being stopped. That container may still hold a port or memory that is
   * already assigned to another unit.
   */
  readonly isStoppingContainers: () => boolean
  /** Called when the engine cannot remove a container that has ended. */
  readonly onStuck: (unit: UnitName, id: string, error: unknown) => void
}

export type StartAction = Extract<Action, { kind: 'start' }>
export type PullImagesAction = Extract<Action, { kind: 'pull-images' }>

/** Twice the time for which `compose run` waits for a node that restarts. */
const clientWaitMsMax = 120_000
const proposeAgainMs = 1000

export const preparing: StartProgress = { state: 'waiting', reason: 'preparation' }
const pulling = { state: 'pulling' } as const

export type StartOutcome =
  | { readonly kind: 'started' }
  /** The unit or its image caused the failure. It counts as a failed run. */
  | ({ readonly kind: 'failed' } & StartFailure)
  /** The start did not complete, but the unit is not the cause. The start is tried again. */
  | { readonly kind: 'engine-down' | 'cancelled' | 'waiting' }
  /** Leftover containers are running, although the start expected to remove them. */
  | { readonly kind: 'already-running'; readonly ids: readonly string[] }

export type PullImagesOutcome =
  | { readonly kind: 'pulled' }
  | { readonly kind: 'failed'; readonly obstacle: UpdateObstacle }
  | { readonly kind: 'engine-down' | 'cancelled' }

/**
 * Thrown when leftover containers turn out to be running, so the start cannot remove them. A previous agent had asked
 * the engine to start them, so one of them may be the container that the unit needs.
 */
class AlreadyRunning extends Error {
  override readonly name = 'AlreadyRunning'
  readonly ids: readonly string[]

  constructor(ids: readonly string[]) {
    super('a container of an earlier start is running')
    this.ids = ids
  }
}

interface Attempt {
  readonly action: StartAction
  readonly spec: ContainerUnitSpec
  readonly signal: AbortSignal
  readonly timeout: StartTimeout
  readonly report: (run: StartProgress, message: string) => void
  /** True if the unit's images were pulled in advance, so the start can skip its pulls. */
  readonly areImagesPulled: boolean
  readonly onReady: (ready: ReadyContainer) => void
}
/** `container` includes what the agent has added, such as the overlay's network. `requested` does not. */
type CompleteContainer = ReadyContainer & { readonly requested: ContainerSpec }
type PullContext = Pick<Attempt, 'spec' | 'signal' | 'timeout' | 'report'>

export class Starts {
  readonly #options: StartsOptions
  readonly #startLimit: AdaptiveStartLimit
  readonly #pullQueue: PullQueue
  readonly #pins: PinnedImages

  constructor(options: StartsOptions) {
    this.#options = options
    this.#startLimit = new AdaptiveStartLimit(options.clock)
    this.#pullQueue = new PullQueue(options.clock)
    this.#pins = new PinnedImages(options.containers)
  }

  /** The image that the next start of this unit needs, if it is pinned. */
  pinOf(spec: ContainerUnitSpec): PinnedImage | undefined {
    return this.#pins.pinOf(spec)
  }

  /** Pulls the images that a start would pull. Never rejects. `signal` cancels the pulls. */
  async pullImages(
    { unit, hash }: Pick<PullImagesAction, 'unit' | 'hash'>,
    spec: ContainerUnitSpec,
    signal: AbortSignal,
    report: Attempt['report'],
  ): Promise<PullImagesOutcome> {
    const { containers, clock } = this.#options
    const timeout = new StartTimeout(clock, Infinity, () => undefined)
    const context = { spec, signal, timeout, report }
    try {
      const { container, ...ready } = await rejectOnAbort(
        resolveContainer(this.#options, spec),
        signal,
      )
      // Do not stop the old container if its replacement would have to wait for a volume, a secret or its files.
      const { secrets, blobs, requireReplacementAllowed } = this.#options
      await rejectOnAbort(requireReplacementAllowed(spec, container), signal)
      const wanted = { unit, hash, uses: ready.secrets }
      const fetching = secrets.fetchAhead(wanted, (text) => report(preparing, text), signal)
      const message = await rejectOnAbort(fetching, signal)
      const problem =
        message === undefined
          ? await rejectOnAbort(blobs.unpack({ spec, blobMounts: ready.blobMounts }), signal)
          : { message }
      if (problem !== undefined)
        return {
          kind: 'failed',
          obstacle: { run: { state: 'waiting', reason: 'resource' }, ...problem },
        }
      await this.#pullBeforeStart({ container, ...ready }, context)
      for (const { image = container.Image } of [{ image: undefined }, ...ready.preStart]) {
        const own = specForImage(spec, container, image)
        const local = await this.#pins.find(own, image)
        if (local && (await containers.imageId(local.reference)) !== undefined) continue
        if (ready.pullPolicy === 'never') {
          throw new JangadaError(
            'JGD_IMAGE_MISSING',
            `image ${image} is not on this machine, and --pull=never is set`,
          )
        }
        await this.#provideImage(image, { ...context, spec: own })
      }
      return { kind: 'pulled' }
    } catch (error) {
      if (signal.aborted) return { kind: 'cancelled' }
      if (isJangadaError(error, 'JGD_ENGINE_DOWN')) return { kind: 'engine-down' }
      const run = error instanceof StartNotAllowed ? waitOf(error) : pulling
      const fault = error instanceof StartNotAllowed ? error.fault : faultOf(error)
      return { kind: 'failed', obstacle: { run, fault, message: describeError(error) } }
    } finally {
      timeout.end()
    }
  }

  /** Never rejects. `signal` cancels the start, and a container that was created by then is removed. */
  async start(
    action: StartAction,
    spec: ContainerUnitSpec,
    signal: AbortSignal,
    { report, areImagesPulled }: Pick<Attempt, 'report' | 'areImagesPulled'>,
  ): Promise<StartOutcome> {
    const { clock, isStoppingContainers } = this.#options
    if (signal.aborted) return { kind: 'cancelled' }
    const wasStopping = isStoppingContainers()
    const abort = new AbortController()
    const giveUp = (): void => abort.abort()
    signal.addEventListener('abort', giveUp, { once: true })
    const timeout = new StartTimeout(clock, spec.timeoutStartMs ?? Infinity, giveUp)
    timeout.resume()
    let ready = undefined as ReadyContainer | undefined
    const onReady = (resolved: ReadyContainer): void => {
      ready = resolved
    }
    let isPulling = false
    const reportPhase: Attempt['report'] = (run, message) => {
      isPulling = run.state === 'pulling'
      report(run, message)
    }
    try {
      await this.#attempt({
        action,
        spec,
        timeout,
        report: reportPhase,
        areImagesPulled,
        onReady,
        signal: abort.signal,
      })
      return { kind: 'started' }
    } catch (error) {
      if (signal.aborted) return { kind: 'cancelled' }
      if (error instanceof AlreadyRunning) return { kind: 'already-running', ids: error.ids }
      if (error instanceof StartNotAllowed) {
        report(waitOf(error), error.message)
        return { kind: 'waiting' }
      }
      if (abort.signal.aborted) return timedOutStart(spec, isPulling)
      if (isJangadaError(error, 'JGD_ENGINE_DOWN')) return { kind: 'engine-down' }
      const reason = redactValues(describeError(error), ready?.sensitiveValues ?? [])
      const message = this.#options.secrets.redact(action.unit, reason)
      // The engine refused the start, perhaps because a container that is being stopped still holds a port.
      if (isJangadaError(error, 'JGD_BAD_REQUEST') && (wasStopping || isStoppingContainers())) {
        const wait = `waits until units that are being stopped here have ended: ${message}`
        report({ state: 'waiting', reason: 'resource' }, wait)
        return { kind: 'waiting' }
      }
      return failedStart(error, message, action, ready)
    } finally {
      timeout.end()
      signal.removeEventListener('abort', giveUp)
    }
  }

  async #attempt(attempt: Attempt): Promise<void> {
    const { action, spec, signal } = attempt
    const leftovers = await Promise.all(
      action.leftovers.map(async (id) => ({
        id,
        isGone: await rejectOnAbort(this.#removeLeftover(action.unit, id), signal),
      })),
    )
    const runningIds = leftovers.filter(({ isGone }) => !isGone).map(({ id }) => id)
    if (runningIds.length > 0) throw new AlreadyRunning(runningIds)
    const isFirstStep = action.hooksDone === undefined
    for (const ms of isFirstStep ? sleepsBeforeStart(spec) : []) await this.#sleep(ms, attempt)
    const ready = await rejectOnAbort(containerForStart(this.#options, spec, action), signal)
    attempt.onReady(ready)
    await this.#prepare(ready.container, attempt)
    await rejectOnAbort(this.#options.requireStartAllowed(spec, ready.container), signal)
    // The permit is requested last. Without contact, the steps until then would only report a start that cannot happen.
    if (spec.placement.fencing === 'stop')
      this.#options.fence.requireContact(spec.placement.fencingTimeoutMs)
    if (isFirstStep && !attempt.areImagesPulled) await this.#pullBeforeStart(ready, attempt)
    const withFiles = this.#options.clusterSocket.addToContainer(
      await this.#addFiles(ready, attempt),
      spec,
    )
    await rejectOnAbort(this.#options.networks.create(spec), signal)
    const withNetworks = await rejectOnAbort(
      this.#options.networks.addToContainer(withFiles),
      signal,
    )
    const container = await rejectOnAbort(
      this.#options.addresses.addToContainer(withNetworks, action.unit, spec),
      signal,
    )
    const complete = { ...ready, container, requested: ready.container }
    const hook = ready.preStart[action.hooksDone ?? 0]
    if (hook !== undefined) {
      const own = specForImage(spec, container, hook.image)
      const forHook = { ...complete, container: preStartContainerOf(container, hook) }
      return this.#startOrFetch(forHook, { ...attempt, spec: own })
    }
    if (spec.waitsForAttach) return this.#startAttached(complete, attempt)
    return this.#startOrFetch(complete, attempt)
  }

  async #startOrFetch(complete: CompleteContainer, attempt: Attempt): Promise<void> {
    if (await this.#createAndStart(complete, attempt)) return
    await this.#provideImage(complete.container.Image, attempt)
    if (await this.#createAndStart(complete, attempt)) return
    throw missingAfterPullError(complete.container.Image)
  }

  /** Records in the container's name that its post-start hooks have succeeded. */
  async markStarted({ id, name }: { readonly id: string; readonly name: string }): Promise<void> {
    const finalName = name.slice(0, -postStartSuffix.length)
    await this.#freeName(finalName)
    await this.#options.containers.rename(id, finalName)
  }

  /** Called before the environment files are read, because a unit may sleep so that another unit can write them. */
  async #sleep(ms: number, { timeout, signal, report }: Attempt): Promise<void> {
    timeout.pause()
    report(preparing, `sleeps for ${ms / 1000} s`)
    await sleep(this.#options.clock, ms, signal)
    signal.throwIfAborted()
    report(preparing, '')
    timeout.resume()
  }

  /**
   * Starts the container once a client has attached. Fetches the image first, because an attached client would
   * not see the progress of the pull.
   */
  async #startAttached(ready: CompleteContainer, attempt: Attempt): Promise<void> {
    const { containers } = this.#options
    const { signal, report } = attempt
    const image = ready.container.Image
    const isMissing = (await rejectOnAbort(containers.imageId(image), signal)) === undefined
    if (isMissing && ready.pullPolicy !== 'never') await this.#fetchMissing(image, attempt)
    report({ state: 'starting', step: 'client' }, '')
    const client = await this.#waitForClient(attempt)
    // With `StdinOnce`, the engine forwards the client's EOF to the container.
    const container = { ...ready.container, OpenStdin: true, StdinOnce: true }
    try {
      if (await this.#createAndStart({ ...ready, container }, attempt, client)) return
      throw missingAfterPullError(image)
    } finally {
      client.end()
    }
  }

  /** With `AutoRemove=true`, the client has left if an earlier run was interrupted, and nobody else would remove the unit. */
  async #waitForClient({ action, spec, timeout, signal }: Attempt): Promise<Attachment> {
    const { attachments, clock } = this.#options
    if (!spec.autoRemoves) return attachments.waitForClient(action, signal)
    timeout.pause()
    const expiry = new AbortController()
    const timer = clock.after(clientWaitMsMax, () => expiry.abort())
    try {
      return await attachments.waitForClient(action, AbortSignal.any([signal, expiry.signal]))
    } catch (error) {
      if (!expiry.signal.aborted) throw error
      throw new Error(
        'its client has left, so its command may have run only in part, or not at all',
        { cause: error },
      )
    } finally {
      timer.cancel()
    }
  }

  /**
   * Waits until the machine has everything that the container needs. Pauses the unit's time limit meanwhile, because
   * the unit does not cause this delay.
   */
  async #prepare(
    container: ContainerSpec,
    { action, timeout, signal, report }: Attempt,
  ): Promise<void> {
    timeout.pause()
    const reportPreparing = (message: string): void => report(preparing, message)
    await rejectOnAbort(
      this.#options.prepare(action.unit, container, reportPreparing, signal),
      signal,
    )
    timeout.resume()
  }

  /** Adds the secrets, the blobs and the results directory. Pauses the unit's time limit, as `#prepare` does. */
  async #addFiles(
    { container, secrets, blobMounts }: ReadyContainer,
    { action: { unit, hash }, spec, timeout, signal, report }: Attempt,
  ): Promise<ContainerSpec> {
    timeout.pause()
    const reportPreparing = (message: string): void => report(preparing, message)
    const unitSecrets = { unit, hash, uses: secrets }
    const mounts = { spec, blobMounts }
    const adding = this.#options.secrets
      .addToContainer(container, unitSecrets, reportPreparing, signal)
      .then((each) => this.#options.blobs.addToContainer(each, mounts, reportPreparing, signal))
      .then((each) => this.#options.jobInstances.addToContainer(each, spec, hash))
    const complete = await rejectOnAbort(adding, signal)
    timeout.resume()
    return complete
  }

  /**
   * Resolves with false if the container is running. An exited container that cannot be removed does not
   * delay the start.
   */
  async #removeLeftover(unit: UnitName, id: string): Promise<boolean> {
    await this.#options.beforeRemoval(unit, id)
    try {
      return await this.#options.containers.removeStopped(id)
    } catch (error) {
      if (!isStuck(error)) throw error
      this.#options.onStuck(unit, id, error)
      return true
    }
  }

  /**
   * Adds a label that identifies the current run of the engine. When an engine restart ends the containers, the label
   * shows which of them were created before the restart.
   */
  async #withEngineLabel(spec: ContainerSpec): Promise<ContainerSpec> {
    const instance = await this.#options.containers.instance()
    if (instance === undefined) return spec
    return { ...spec, Labels: { ...spec.Labels, [engineInstanceLabel]: instance } }
  }

  /** Adds the volumes of `KeepAnonymousVolumes=`, and a host name if the container keeps data. */
  async #addLastingState(
    ready: CompleteContainer,
    { action: { unit }, spec }: Attempt,
  ): Promise<ContainerSpec> {
    const { keptVolumes, machineId } = this.#options
    const container = spec.keepsAnonymousVolumes
      ? await keptVolumes.addToContainer(ready.container, unit)
      : ready.container
    // The agent's own mounts, such as secrets, are no data.
    const isKept = ({ Source = '' }: Mount): boolean => Source.startsWith(keptVolumePrefix)
    const keepsData =
      mountsData(ready.requested.HostConfig) || container.HostConfig?.Mounts?.some(isKept) === true
    const Hostname = defaultHostnameOf(ready.requested, {
      unit,
      isGlobal: spec.placement.global,
      machineId,
    })
    return keepsData && Hostname !== undefined ? { ...container, Hostname } : container
  }

  async #create(name: string, spec: ContainerSpec): Promise<string> {
    const { containers } = this.#options
    try {
      return await containers.create(name, spec)
    } catch (error) {
      if (!isJangadaError(error, 'JGD_CONFLICT') || !(await this.#freeName(name))) throw error
      return containers.create(name, spec)
    }
  }

  /**
   * If `name` belongs to a container that the engine has failed to remove, renames that container to free the name.
   * The renamed container never runs again. Resolves with true if the name was freed.
   */
  async #freeName(name: string): Promise<boolean> {
    const { containers } = this.#options
    const listed = await containers.list(unitContainerLabel.name, unitContainerLabel.value)
    const holder = listed.find((each) => each.name === name)
    if (holder?.state !== 'dead' && holder?.state !== 'removing') return false
    await containers.rename(holder.id, leftoverName(name, holder.id))
    return true
  }

  /**
   * Runs the pulls that precede a start: the unit's `docker pull` commands and, if `--pull=always` is set and the image
   * is not pinned, the pull of the container's image.
   */
  async #pullBeforeStart(ready: ReadyContainer, attempt: PullContext): Promise<void> {
    for (const { image, ignoreFailure } of ready.pulls) {
      attempt.timeout.restart()
      try {
        await this.#pull(image, attempt, ignoreFailure)
      } catch (error) {
        if (attempt.signal.aborted || !ignoreFailure) throw error
      }
    }
    attempt.timeout.restart()
    if (ready.pullPolicy === 'always' && this.#pins.pinOf(attempt.spec) === undefined)
      await this.#pull(ready.container.Image, attempt)
  }

  /** Gets an image that `PinnedImages.find` has not found. A revision records its image first, which may be another one. */
  async #provideImage(image: string, attempt: PullContext): Promise<void> {
    const { spec, signal } = attempt
    if (this.#pins.needsPin(spec)) {
      const id = await rejectOnAbort(this.#options.containers.imageId(image), signal)
      if (id === undefined) await this.#fetchMissing(image, attempt)
      await this.#agreeOnImage(attempt)
      if (await rejectOnAbort(this.#pins.find(spec, image), signal)) return
    }
    await this.#fetchMissing(image, attempt)
  }

  /** Waits while the leader does not answer, and pauses the unit's time limit. */
  async #agreeOnImage({ spec, signal, timeout, report }: PullContext): Promise<void> {
    const { proposeImage, clock } = this.#options
    const proposeUntilAnswered: ProposeImage = async (proposal) => {
      for (;;) {
        signal.throwIfAborted()
        try {
          return await rejectOnAbort(proposeImage(proposal), signal)
        } catch (error) {
          signal.throwIfAborted()
          report(
            preparing,
            `waits until the leader has recorded its image: ${describeError(error)}`,
          )
        }
        await sleep(clock, proposeAgainMs, signal)
      }
    }
    timeout.pause()
    await rejectOnAbort(this.#pins.agree(spec, proposeUntilAnswered), signal)
    timeout.resume()
  }

  /** Copies an image from another machine, or else pulls it. */
  async #fetchMissing(image: string, attempt: PullContext): Promise<void> {
    const { spec, signal, timeout, report } = attempt
    const shown = readableImageName(image)
    const onProgress = (text: string): void => report(pulling, `${shown}: ${text}`)
    const pin = this.#pins.pinOf(spec)
    const options = { signal, onProgress, ...(pin && { digest: pin.digest }) }
    const copy = () => rejectOnAbort(this.#options.copyImage(image, options), signal)
    const pull = (reference: string): Promise<void> => {
      signal.throwIfAborted()
      return this.#pull(reference, attempt)
    }
    report(pulling, shown)
    // The copy may be slower than a pull, and must not use up the unit's start timeout. It has its own timeouts.
    timeout.pause()
    if (pin !== undefined) await rejectOnAbort(this.#pins.fetch(pin, copy, pull), signal)
    else if (!(await copy())) await pull(image)
    timeout.resume()
  }

  /**
   * Pulls an image. The unit's time limit resumes after the pull, whatever its result. An image that is
   * already present is pulled without waiting for other pulls, because nothing is downloaded unless the registry has a
   * newer image.
   */
  async #pull(image: string, attempt: PullContext, isOptional = false): Promise<void> {
    const { pull, containers } = this.#options
    const { spec, signal, timeout } = attempt
    const isPresent = (await rejectOnAbort(containers.imageId(image), signal)) !== undefined
    const limits = isPresent && isOptional ? optionalPullLimits : pullLimits
    const pullNow = async (progress = (): void => undefined): Promise<void> => {
      signal.throwIfAborted()
      if (spec.timeoutCoversPulls) timeout.resume()
      attempt.report(pulling, readableImageName(image))
      const remainingMs = spec.timeoutCoversPulls ? Math.max(1, timeout.remainingMs) : Infinity
      await pull(image, {
        limits: { ...limits, totalMs: Math.min(limits.totalMs, remainingMs) },
        signal,
        onProgress: (text) => {
          progress()
          attempt.report(pulling, `${image}: ${text}`)
        },
      })
    }
    timeout.pause()
    try {
      if (!isPresent) {
        const registry = this.#pullQueue.stalledRegistry(image)
        const reason = registry === undefined ? '' : `: ${registry} stopped sending data`
        attempt.report(pulling, `waits to pull ${image}${reason}`)
      }
      await rejectOnAbort(
        isPresent ? pullNow() : this.#pullQueue.run(image, signal, pullNow),
        signal,
      )
    } finally {
      timeout.resume()
    }
  }

  /**
   * Resolves with the fence's start permit (see `Fence.permit`) for a unit that must never run twice, and with
   * undefined for any other unit. Rejects with `StartNotAllowed`.
   */
  async #permit({ action, spec }: Attempt): Promise<Permit | undefined> {
    if (spec.placement.fencing !== 'stop') return undefined
    return this.#options.fence.permit(
      action.unit,
      action.generation,
      spec.placement.fencingTimeoutMs,
    )
  }

  #guard({ action, spec }: Attempt, permit: Permit, id: string): Promise<void> {
    const { fencingTimeoutMs: timeoutMs, fencingGraceMs: graceMs } = spec.placement
    return this.#options.fence.guard(permit, { id, unit: action.unit, timeoutMs, graceMs })
  }

  /**
   * Resolves with true once the container has started. Resolves with false if the image is missing and the pull policy
   * allows a pull.
   */
  #createAndStart(
    ready: CompleteContainer,
    attempt: Attempt,
    client?: Attachment,
  ): Promise<boolean> {
    const { containers, fence, refresh, privilegedObjects } = this.#options
    const { signal } = attempt
    attempt.timeout.pause()
    const starting = this.#startLimit.run(async () => {
      signal.throwIfAborted()
      attempt.timeout.resume()
      // Only the creation of the container shows whether the image must be pulled first.
      attempt.report(preparing, '')
      const container = await this.#addLastingState(ready, attempt)
      const image = await this.#pins.find(attempt.spec, container.Image)
      if (image === undefined) return false
      const spec = await this.#withEngineLabel(withImage(container, image))
      const permit = await this.#permit(attempt)
      let id: string
      try {
        if (attempt.spec.isUnprivileged)
          await privilegedObjects.requireMayCreate(withImage(ready.requested, image))
        id = await this.#create(nameOf(attempt, ready), spec)
      } catch (error) {
        const mayPull = ready.pullPolicy !== 'never' && isJangadaError(error, 'JGD_IMAGE_MISSING')
        if (mayPull) return false
        throw error
      }
      try {
        signal.throwIfAborted()
        attempt.report({ state: 'starting', step: 'command' }, '')
        const { clusterSocket: socketPath } = attempt.spec
        if (socketPath !== undefined) await this.#options.clusterSocket.link(id, spec, socketPath)
        if (permit !== undefined) await this.#guard(attempt, permit, id)
        signal.throwIfAborted()
        const start = (): Promise<void> => containers.start(id)
        await (client === undefined ? start() : client.attachAndStart(id, start))
        this.#pins.recordStart(attempt.spec, image)
        return true
      } catch (error) {
        await containers.remove(id).catch(() => undefined)
        throw error
      } finally {
        if (permit !== undefined) void refresh().then(() => fence.startEnded(id))
      }
    })
    return rejectOnAbort(starting, signal)
  }
}

/** Whether an error from removing a stopped container means that the container is stuck. */
export const isStuck = (error: unknown): boolean => isJangadaError(error, 'JGD_BAD_REQUEST')

function nameOf({ action, spec }: Attempt, { preStart, postStart }: ReadyContainer): string {
  const { unit, generation, hash, hooksDone = 0 } = action
  const plain = engineNameOf(unit, generation)
  const name = spec.update?.startsFirst === true ? nameWithHash(plain, hash) : plain
  const hook = preStart[hooksDone]
  if (hook !== undefined) return name + preStartSuffix(hooksDone, hook.ignoreFailure)
  return postStart.length > 0 ? name + postStartSuffix : name
}

/** The digest that a revision has recorded does not apply to a hook with another image. */
function specForImage(spec: ContainerUnitSpec, { Image }: ContainerSpec, image = Image) {
  const { pinnedImage: _pinnedImage, unpinnedRevision: _revision, ...unpinned } = spec
  return image === Image ? spec : unpinned
}

const withImage = (container: ContainerSpec, { reference, pin }: LocalImage): ContainerSpec => ({
  ...container,
  Image: reference,
  Labels: { ...container.Labels, ...(pin && { [registryDigestLabel]: pin.digest }) },
})

const missingAfterPullError = (image: string): JangadaError =>
  new JangadaError('JGD_IMAGE_MISSING', `image ${image} is missing after it was pulled`)

const isCausedByImage = (error: unknown): boolean =>
  isJangadaError(error, 'JGD_IMAGE_PULL') || isJangadaError(error, 'JGD_IMAGE_MISSING')

/** Rejects as soon as `signal` aborts. The engine still finishes the request that it is working on. */
export async function rejectOnAbort<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  // `work` may reject after the race has ended. Without this handler, that would be an unhandled rejection.
  work.catch(() => undefined)
  signal.throwIfAborted()
  let stop = (): void => undefined
  const aborted = new Promise<never>((_resolve, reject) => {
    stop = () => reject(new Error('the start was cancelled'))
    signal.addEventListener('abort', stop, { once: true })
  })
  try {
    return await Promise.race([work, aborted])
  } finally {
    signal.removeEventListener('abort', stop)
  }
}

/** Returns the history of the unit after a start. */
export function historyAfterStart(
  history: UnitHistory,
  {
    action,
    outcome,
    desired,
    nowMs,
  }: {
    readonly action: StartAction
    readonly outcome: StartOutcome
    readonly desired: DesiredUnit | undefined
    readonly nowMs: number
  },
): UnitHistory {
  if (outcome.kind === 'already-running') return clearStoppedOnPurpose(history, outcome.ids)
  const isCurrent = desired !== undefined && history.hash === action.hash
  // A short pre-start hook may never be seen running. The start of the next container must not count as another restart.
  if (
    outcome.kind === 'started' &&
    desired?.fileState.kind === 'ready' &&
    desired.fileState.rules.hasStartHooks
  )
    return { ...history, lastRun: undefined }
  return outcome.kind === 'failed' && isCurrent
    ? recordFailedStart(history, outcome, desired, nowMs)
    : history
}

const waitOf = ({ reason }: StartNotAllowed) => ({ state: 'waiting', reason }) as const

function failedStart(
  error: unknown,
  message: string,
  { hooksDone: index = 0 }: StartAction,
  ready: ReadyContainer | undefined,
): StartOutcome {
  const isImageFailure = isCausedByImage(error)
  const isHook = !isImageFailure && ready?.preStart[index] !== undefined
  return {
    kind: 'failed',
    timedOut: false,
    isImageFailure,
    fault: faultOf(error),
    ...(isHook && { hook: { phase: 'pre-start', index } }),
    message,
  }
}

function timedOutStart(spec: ContainerUnitSpec, isPulling: boolean): StartOutcome {
  const limitMs = spec.timeoutStartMs ?? 0
  const message = `not started within TimeoutStartSec (${limitMs / 1000} s)`
  return { kind: 'failed', timedOut: true, isImageFailure: isPulling, fault: 'unknown', message }
}
