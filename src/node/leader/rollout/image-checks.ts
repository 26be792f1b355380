/**
 * Asks registries which architectures the images of units support, and adds the answers to the units' records. It does
 * nothing while all machines have one architecture. See `docs/decisions/placement.md`.
 */
import { memoize } from '../../../base/collections/memoize.ts'
import { describeError } from '../../../base/errors.ts'
import { type Architecture, architectures } from '../../../base/machines/architecture.ts'
import { digestName } from '../../../base/units/image-digests.ts'
import type { Rows } from '../../../base/units/unit-table.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import type { Step, UnitWrite } from '../../../core/rollout/next-step.ts'
import type { UnitSituation } from '../../../core/rollout/types.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import { ArchitectureMix } from '../../cluster-state/architecture-mix.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { needsImageCheck, unitFileOf } from '../../cluster-state/unit-files.ts'
import type { ControllerContext } from '../context.ts'

/** Short, because units wait for the answer. */
const answerMsMax = 5000
/** A tag may move, so an answer is forgotten after this time. */
const rememberMs = 60_000
/** Registries limit the rate of requests. */
const requestsMax = 8

export type ImageCheckContext = ControllerContext & Pick<Containers, 'resolveImage'>

export class ImageChecks {
  readonly #context: ImageCheckContext
  readonly #model: ClusterModel
  /** Asks for a step that visits all units. */
  readonly #requestStep: (service: string) => void
  /** Both are keyed by image. */
  readonly #answers = new Map<string, readonly Architecture[]>()
  readonly #requests = new Set<string>()
  /** The services that get a step after the next answer. */
  #waiting = new Set<string>()
  readonly #mix = new ArchitectureMix()

  constructor(
    context: ImageCheckContext,
    model: ClusterModel,
    requestStep: (service: string) => void,
  ) {
    this.#context = context
    this.#model = model
    this.#requestStep = requestStep
  }

  get areNeeded(): boolean {
    return this.#mix.isMixed
  }

  machineChanged(id: string): void {
    const { machines, revisions } = this.#model
    if (!this.#mix.update(id, machines.get(id)?.value)) return
    for (const { service } of revisions.values) this.#requestStep(service)
  }

  /**
   * Returns the writes of a step, with the answers that the visited units lack. Returns undefined if the step must wait:
   * a unit gets another revision only together with its answer, so that it can move in its turn.
   */
  addTo(
    service: string,
    units: Rows<UnitSituation>,
    { writes: stepWrites, visited }: Step,
  ): readonly UnitWrite[] | undefined {
    if (!this.areNeeded) return stepWrites
    const writes = new Map(stepWrites.map((each) => [each.name, each]))
    const stored = new Map(visited.map(({ name, record }) => [name, record]))
    const answered = units.groupedBy(answeredKeyOf)
    for (const name of new Set([...stored.keys(), ...writes.keys()])) {
      const before = stored.get(name)
      const write = writes.get(name) ?? { name, record: before, forgetsCrashes: false }
      if (write.record?.revision === undefined) continue
      const { file, image } = this.#model.revisions.get(service, write.record.revision)?.value ?? {}
      const unit = file === undefined ? undefined : { ...write.record, file }
      if (unit === undefined || !needsImageCheck(unit)) continue
      const images = imagesOf(unit).map((each) => (each === image?.name ? digestName(image) : each))
      const known = answered.get(keyOf(unit))?.at(-1)?.record?.imageArchitectures
      const imageArchitectures = known ?? this.commonArchitectures(images)
      if (imageArchitectures) {
        writes.set(name, { ...write, record: { ...unit, imageArchitectures } })
        continue
      }
      this.#waiting.add(service)
      if (before !== undefined && before.revision !== unit.revision) return undefined
    }
    return [...writes.values()]
  }

  /** Asks for the missing answers, and returns undefined until all are there. */
  commonArchitectures(images: readonly string[]): Architecture[] | undefined {
    const missing = images.filter((image) => !this.#answers.has(image))
    for (const image of missing) void this.#ask(image)
    if (missing.length > 0) return undefined
    return architectures.filter((each) =>
      images.every((image) => this.#answers.get(image)?.includes(each)),
    )
  }

  /** An image about which the registry says nothing may run anywhere, as it does in a cluster of one architecture. */
  async #ask(image: string): Promise<void> {
    if (this.#requests.has(image) || this.#requests.size >= requestsMax) return
    const { resolveImage, clock, log } = this.#context
    this.#requests.add(image)
    const answer = await resolveImage(image, answerMsMax).catch((error: unknown) => {
      log.info('cannot learn the architectures of an image', { image, cause: describeError(error) })
    })
    this.#requests.delete(image)
    this.#answers.set(image, answer?.architectures.length ? answer.architectures : architectures)
    clock.after(rememberMs, () => this.#answers.delete(image))
    const waiting = this.#waiting
    this.#waiting = new Set()
    for (const service of waiting) this.#requestStep(service)
  }
}

const imagesOf = (unit: UnitRecord): readonly string[] => unitFileOf(unit).imagesToCheck ?? []

/** The instances of one revision differ if the name of an image contains `%i`. */
const keyOf = (unit: UnitRecord): string => [unit.revision, ...imagesOf(unit)].join()

const answeredKeyOf = memoize(({ record }: UnitSituation): string | undefined =>
  record?.imageArchitectures && record.file !== undefined
    ? keyOf({ ...record, file: record.file })
    : undefined,
)
