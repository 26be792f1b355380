/**
 * Stores a pack on two machines: the leader's and another member's. While no second member is ready, any other machine
 * takes its place. That machine may be a restricted worker, which must not read the results of other machines. So it
 * gets the pack encrypted, and only the pack's record has the key.
 */
import { toHex } from '../../base/bytes.ts'
import { chooseSecondCopy, waitsForSecondCopyMs } from '../../core/jobs/second-copy.ts'
import { features, firstFeatureLevel } from '../../core/records/features.ts'
import type { JobPackRecord } from '../../core/records/job-schemas.ts'
import type { JobsContext } from './context.ts'
import { copyTimeoutMs, receiveBytes, storeBlob } from './tables.ts'

interface StoredPack {
  readonly fields: Pick<JobPackRecord, 'digest' | 'key' | 'holder'>
  readonly hasSecondCopy: boolean
}

const oneCopyError = (): Error =>
  new Error('only one machine could store them. Next: check the disks in "jangada machines"')

const lostMachineError = (name: string): Error =>
  new Error(
    `they need a second machine, and ${name} is lost. Next: start it, or ` +
      `wait up to ${waitsForSecondCopyMs / 60_000} minutes, after which one copy is enough`,
  )

const refusedError = (names: string): Error =>
  new Error(
    `they need a second machine, and ${names} took no copy. Next: check the free disk space there, ` +
      'and that the leader can reach the peer port',
  )

export class PackCopies {
  readonly #context: JobsContext
  #secret: Uint8Array | undefined

  constructor(context: JobsContext) {
    this.#context = context
  }

  /**
   * Resolves when two machines have the pack. One is enough if no other machine is ready, or was lost within
   * `waitsForSecondCopyMs`. Rejects with the reason and the next step.
   */
  async store(results: Uint8Array): Promise<StoredPack> {
    const { blobs, readyMembers } = this.#context
    const second = readyMembers() >= 2 ? undefined : this.#chooseSecondCopy()
    if (second?.kind === 'copy') return this.#storeEncrypted(results, second.candidates)
    // A member whose machine is not ready may still answer.
    const { digest, copies } = await storeBlob(blobs, results)
    if (copies < 2 && second?.kind !== 'none') {
      throw second === undefined ? oneCopyError() : lostMachineError(second.machineName)
    }
    return { fields: { digest }, hasSecondCopy: copies >= 2 }
  }

  #chooseSecondCopy() {
    const { machines, machineId, clock, entropy } = this.#context
    const others = machines().filter(
      ({ id, featureLevel = firstFeatureLevel }) =>
        id !== machineId && featureLevel >= features.jobs,
    )
    return chooseSecondCopy(others, { nowMs: clock.wallMs(), turn: entropy.integer(0, 2 ** 20) })
  }

  async #storeEncrypted(results: Uint8Array, candidates: readonly string[]): Promise<StoredPack> {
    const { blobs, crypto, entropy, machines } = this.#context
    // The key depends on the content. So no key encrypts two contents, and a repeated write leaves no second file.
    const key = crypto.hmacSha256((this.#secret ??= entropy.bytes(32)), results)
    const digest = await receiveBytes(blobs, crypto.aes256Ctr(key, results))
    const holder = await blobs.copyToOneOf(digest, candidates, copyTimeoutMs)
    if (holder === undefined) {
      const asked = machines().filter(({ id }) => candidates.includes(id))
      throw refusedError(asked.map(({ name }) => name).join(', '))
    }
    return { fields: { digest, key: toHex(key), holder }, hasSecondCopy: true }
  }
}
