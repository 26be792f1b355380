/**
 * The two boot slots (A/B copies of the operating system) on a machine's own disk. The machine boots from one of them
 * when no boot node answers. `slot-updates.ts` chooses the version to store. The last version that has booted stays in the
 * other slot.
 *
 * Invariant: a slot that is listed in `grubenv` is complete, durable, and does not change. A slot is first removed from
 * `grubenv`, then written, and then listed again. So a power cut at any time leaves a bootable disk.
 */
import { assert } from '../../base/assert.ts'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import {
  type BootState,
  encodeBootState,
  otherSlot,
  parseBootState,
  type SlotName,
} from '../../core/disk-boot/boot-state.ts'
import {
  archiveFraming,
  slotConfig,
  slotFiles,
  type SlotVersion,
} from '../../core/disk-boot/slot.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import { type Disk, type DiskFile, makeDurableDirectory, withFile } from '../../ports/files/disk.ts'
import type { FileStream } from '../blobs/stream-file.ts'
import { verified } from '../blobs/verify.ts'

const stateFile = 'grubenv'
const grubConfigFile = 'grub.cfg'

export interface BootSlotsOptions {
  /** The directory `/boot` of the machine's own disk. */
  readonly disk: Disk
  readonly newSha256: NewSha256
  /** The text of `grub/disk.cfg`. */
  readonly grubConfig: string
  /**
   * Resolves when all previous writes are visible to GRUB, and GRUB itself is installed on the disk. GRUB does
   * not read the journal of the file system, so the syncs of `Disk` are not enough.
   */
  readonly flushForGrub: () => Promise<void>
  /** The slot from which the machine has started. Undefined after a boot over the network. */
  readonly runningSlot?: SlotName | undefined
}

/**
 * `present`: a slot had the files already. `abandoned`: a slot has the files, but GRUB gave up on it after failed
 * boots, so nothing was changed.
 */
export type StoreOutcome = 'written' | 'present' | 'abandoned'

/** Writing a slot leaves this space free, because the state of the node is on the same disk. */
const reservedBytes = 256 * 1024 * 1024

export class BootSlots {
  readonly #options: BootSlotsOptions
  /** False until `flushForGrub` has succeeded once: an earlier process may have failed before GRUB was on the disk. */
  #isFlushedForGrub = false

  constructor(options: BootSlotsOptions) {
    this.#options = options
  }

  /** Undefined before the first version is stored. */
  async state(): Promise<BootState | undefined> {
    const { disk, runningSlot } = this.#options
    if (!(await disk.exists(stateFile))) return undefined
    const state = parseBootState(await disk.readFile(stateFile))
    if (state === undefined || runningSlot === undefined) return state
    const isComplete = runningSlot === state.slot || runningSlot === state.other
    return isComplete ? { ...state, confirmed: runningSlot } : state
  }

  /**
   * Records that the node is running, so that GRUB keeps booting the same slot. `machineArguments` are the
   * machine-specific kernel arguments for the next boot; undefined keeps the current ones. Does nothing before
   * the first version is stored.
   */
  async markBootSuccessful(machineArguments: readonly string[] | undefined): Promise<void> {
    const state = await this.state()
    if (state === undefined) return
    const { machineArguments: previousArguments } = state
    await this.#replaceState({
      ...state,
      tries: 0,
      machineArguments: machineArguments ?? previousArguments,
    })
  }

  /**
   * Makes `version` the version that the machine boots. Writes its files unless a slot has them already. Never
   * overwrites the confirmed slot. `open` returns the file with the given digest. Rejects with `JGD_DIGEST_MISMATCH`,
   * `DiskError`, or the errors of `open`; the machine then boots the version in the confirmed slot.
   *
   * `hasBooted` says that the machine has booted `version` over the network, which confirms its slot. Only a boot
   * confirms a slot, because a binary may work after an upgrade, and still fail at boot. A slot that GRUB has abandoned
   * after failed boots is reactivated only with `mayRetrySlot`.
   */
  async store(
    version: SlotVersion,
    open: (sha256: string) => Promise<FileStream>,
    { mayRetrySlot = true, hasBooted = false } = {},
  ): Promise<StoreOutcome> {
    const state = await this.state()
    if (state === undefined) {
      await this.#createFirstSlot(version, open, hasBooted)
      return 'written'
    }
    if (!this.#isFlushedForGrub) await this.#flushForGrub()
    const activate = (slot: SlotName): Promise<void> =>
      this.#replaceState({
        ...state,
        slot,
        other: otherSlot(slot),
        chosen: slot,
        tries: 0,
        ...(hasBooted && { confirmed: slot }),
      })
    if (await this.#contains(state.slot, version)) {
      if (hasBooted) await this.#replaceState({ ...state, confirmed: state.slot, tries: 0 })
      return 'present'
    }
    if (state.other !== undefined && (await this.#contains(state.other, version))) {
      if (state.other === state.chosen && !mayRetrySlot) return 'abandoned'
      await activate(state.other)
      return 'present'
    }
    const kept = state.confirmed ?? state.slot
    await this.#replaceState({ ...state, slot: kept, other: undefined, chosen: kept })
    await this.#writeSlot(otherSlot(kept), version, open)
    await this.#flushForGrub()
    await activate(otherSlot(kept))
    return 'written'
  }

  /**
   * The order of these writes is not critical: GRUB itself is not on the disk yet, so the machine cannot boot from an
   * incomplete slot.
   */
  async #createFirstSlot(
    version: SlotVersion,
    open: (sha256: string) => Promise<FileStream>,
    hasBooted: boolean,
  ): Promise<void> {
    const { disk, grubConfig } = this.#options
    const state: BootState = {
      slot: 'a',
      other: undefined,
      ...(hasBooted && { confirmed: 'a' }),
      tries: 0,
      machineArguments: [],
    }
    await this.#writeSlot(state.slot, version, open)
    await this.#writeFile(grubConfigFile, [utf8(grubConfig)])
    await this.#writeFile(stateFile, [encodeBootState(state)])
    await disk.syncDirectory('')
    await this.#flushForGrub()
  }

  async #flushForGrub(): Promise<void> {
    await this.#options.flushForGrub()
    this.#isFlushedForGrub = true
  }

  async #requireSpace(bytes: number): Promise<void> {
    if ((await this.#options.disk.freeBytes()) >= bytes + reservedBytes) return
    throw new JangadaError('JGD_DISK_FULL', "the disk has no space for this machine's boot slots", {
      hint: 'remove containers, volumes or system images that are not needed',
    })
  }

  async #contains(slot: SlotName, version: SlotVersion): Promise<boolean> {
    return (await this.#readConfig(slot)) === slotConfig(version)
  }

  /** Empty if the slot has no `slot.cfg`. */
  async #readConfig(slot: SlotName): Promise<string> {
    const { disk } = this.#options
    const file = `${slot}/${slotFiles.config}`
    return (await disk.exists(file)) ? fromUtf8(await disk.readFile(file)) : ''
  }

  async #writeSlot(
    slot: SlotName,
    version: SlotVersion,
    open: (sha256: string) => Promise<FileStream>,
  ): Promise<void> {
    const { disk } = this.#options
    await disk.remove(slot)
    await makeDurableDirectory(disk, slot)
    const streams: FileStream[] = []
    const openChecked = async (sha256: string): Promise<CheckedFile> => {
      const stream = await open(sha256)
      streams.push(stream)
      const file = { name: "a file for this machine's disk", sha256 }
      return { size: stream.size, chunks: verified(stream.chunks, file, this.#options.newSha256()) }
    }
    try {
      const kernel = await openChecked(version.kernel)
      const initramfs = await openChecked(version.initramfs)
      const root = await openChecked(version.root)
      const binary = await openChecked(version.binary)
      await this.#requireSpace(streams.reduce((sum, { size }) => sum + size, 0))
      await this.#writeFile(`${slot}/${slotFiles.kernel}`, [kernel.chunks])
      await this.#writeFile(`${slot}/${slotFiles.initramfs}`, [initramfs.chunks])
      const frame = archiveFraming({ root: root.size, binary: binary.size })
      await this.#writeFile(`${slot}/${slotFiles.archive}`, [
        frame.beforeRoot,
        root.chunks,
        frame.beforeBinary,
        binary.chunks,
        frame.end,
      ])
    } finally {
      for (const stream of streams) await stream.close()
    }
    await this.#writeFile(`${slot}/${slotFiles.config}`, [utf8(slotConfig(version))])
    await disk.syncDirectory(slot)
  }

  async #writeFile(
    name: string,
    parts: readonly (Uint8Array | AsyncIterable<Uint8Array>)[],
  ): Promise<void> {
    const { disk } = this.#options
    await disk.remove(name)
    await withFile(disk, name, { create: true }, async (file) => {
      let length = 0
      for (const part of parts) length = await append(file, length, part)
      await file.sync()
    })
  }

  /** Overwrites the file in place, so that its position on the disk does not change: GRUB writes to it too. */
  async #replaceState(state: BootState): Promise<void> {
    const { disk } = this.#options
    const bytes = encodeBootState(state)
    await withFile(disk, stateFile, { create: false }, async (file) => {
      assert((await file.size()) === bytes.length, 'the file with the state keeps its size')
      await file.write(0, bytes)
      await file.sync()
    })
  }
}

interface CheckedFile {
  readonly size: number
  readonly chunks: AsyncIterable<Uint8Array>
}

/** Writes `part` at `offset`. Resolves to the offset after it. */
async function append(
  file: DiskFile,
  offset: number,
  part: Uint8Array | AsyncIterable<Uint8Array>,
): Promise<number> {
  let at = offset
  for await (const bytes of part instanceof Uint8Array ? [part] : part) {
    await file.write(at, bytes)
    at += bytes.length
  }
  return at
}
