/**
 * The leader's list of the machines that have each container image. It is derived from the unit states, which agents
 * repeat at least every five minutes. It is never stored, because a new leader gets the same reports.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import { isActive } from '../../base/units/run.ts'
import { normalizeImageName } from '../../core/image-gc/image-names.ts'
import type { UnitReport } from '../replica/report-messages.ts'
import { digestName } from '../../base/units/image-digests.ts'

/**
 * How long an image stays listed after its last report. An image outlasts its container, for example while a unit
 * restarts or moves.
 */
export const rememberMs = 600_000
/** Above this limit, the machine's least recently reported image is forgotten. */
export const imagesPerMachineMax = 256
/** Limits the combined length of an image's name and id. Valid names and ids are shorter. */
const textLengthMax = 512

export interface ImageSource {
  readonly machine: string
  /** The id of the image on that machine. */
  readonly id: string
  /** Its digest in the registry, if the machine has reported one. */
  readonly digest?: string
}

interface HeldImage extends Omit<ImageSource, 'machine'> {
  /** When a container began to run with this image, on the machine's wall clock. */
  readonly sinceMs: number
  /** On the leader's monotonic clock. */
  readonly reportedMs: number
}

export class ImageHolders {
  /** Keyed by machine, then by the image's name. The images of a machine are in the order of their last reports. */
  readonly #machines = new Map<string, Map<string, HeldImage>>()
  #nextSweepMs = -Infinity

  receive(machine: string, reports: readonly UnitReport[], nowMs: number): void {
    for (const report of reports) {
      if (report.kind !== 'state') continue
      const { image, imageDigest: id, registryDigest: digest } = report.state
      // The image of an inactive container gets the time 0, so that it never replaces the image of an active one.
      const sinceMs = isActive(report.state) ? report.state.sinceMs : 0
      if (id === '' || image.length + id.length > textLengthMax) continue
      const images = this.#machines.get(machine) ?? new Map<string, HeldImage>()
      this.#machines.set(machine, images)
      const names = digest === undefined ? [image] : [image, digestName({ name: image, digest })]
      const held = { id, sinceMs, ...(digest !== undefined && { digest }) }
      for (const name of names.map(normalizeImageName)) {
        const known = images.get(name)
        // Keep the image of the newer container. An old container may still run after a pull has moved the tag to a new
        // image.
        const newest = known !== undefined && known.sinceMs > sinceMs ? known : held
        setNewest(images, name, { ...newest, reportedMs: nowMs }, imagesPerMachineMax)
      }
    }
    if (nowMs >= this.#nextSweepMs) this.#forgetOld(nowMs)
  }

  /** Otherwise each machine that has ever left the cluster would keep its images. */
  #forgetOld(nowMs: number): void {
    this.#nextSweepMs = nowMs + rememberMs
    for (const [machine, images] of this.#machines) {
      for (const [name, { reportedMs }] of images) {
        if (nowMs - reportedMs <= rememberMs) break
        images.delete(name)
      }
      if (images.size === 0) this.#machines.delete(machine)
    }
  }

  /**
   * The machines that have an image of this name, among those that `isAllowed` accepts. If the name refers to different
   * images on different machines, returns only the machines with the image of the newest container.
   */
  find(
    name: string,
    isAllowed: (machine: string) => boolean,
    nowMs: number,
  ): readonly ImageSource[] {
    const holders: (HeldImage & ImageSource)[] = []
    for (const [machine, images] of this.#machines) {
      const image = images.get(name)
      if (image !== undefined && nowMs - image.reportedMs <= rememberMs && isAllowed(machine))
        holders.push({ ...image, machine })
    }
    const [newest] = holders.toSorted((a, b) => b.sinceMs - a.sinceMs)
    return holders
      .filter((holder) => newest !== undefined && isSameImage(holder, newest))
      .map(({ machine, id, digest }) => ({ machine, id, ...(digest !== undefined && { digest }) }))
  }
}

/** Docker's two image stores give one image different ids, and so does a copy in containerd's store. */
const isSameImage = (a: HeldImage, b: HeldImage): boolean =>
  a.id === b.id || (a.digest ?? a.id) === (b.digest ?? b.id)
