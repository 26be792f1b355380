/**
 * The file `grubenv`, in which GRUB and the node share the state of the two boot slots (A/B copies of the operating
 * system on the machine's disk). Its format is GRUB's environment block: 1024 bytes with lines `NAME=VALUE`, padded
 * with `#`.
 *
 * Both sides overwrite the file in place. All variables are in its first 512 bytes, because a disk writes a
 * sector completely or not at all. So a power cut leaves the old state or the new one.
 */
import { assert } from '../../base/assert.ts'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'

export type SlotName = 'a' | 'b'

export interface BootState {
  /** The slot that GRUB starts. */
  readonly slot: SlotName
  /** The other slot, if it is complete. GRUB starts it when `slot` fails three times. */
  readonly other: SlotName | undefined
  /**
   * The most recent slot that booted far enough to run the node, if known. Invariant: it is `slot` or `other`.
   * GRUB ignores it.
   */
  readonly confirmed?: SlotName
  /**
   * The value that the node last wrote to `slot`. GRUB does not update `chosen`, so the two differ after GRUB has
   * switched slots.
   */
  readonly chosen?: SlotName
  /** The number of boot attempts from the disk since the node last ran: 0 to 3. */
  readonly tries: number
  /** Kernel arguments that only this machine has, such as its last address. */
  readonly machineArguments: readonly string[]
}

const header = '# GRUB Environment Block\n'
const blockBytes = 1024
const sectorBytes = 512

export const otherSlot = (slot: SlotName): SlotName => (slot === 'a' ? 'b' : 'a')

/** Whether GRUB passes `text` to the kernel unchanged, as one argument. */
export const isPlainArgument = (text: string): boolean => /^[\w.,:=/+@%-]+$/.test(text)

export function encodeBootState(state: BootState): Uint8Array {
  assert(state.other !== state.slot, 'the other slot is not the slot itself')
  assert(state.machineArguments.every(isPlainArgument), 'GRUB changes no kernel argument')
  const variables = {
    slot: state.slot,
    other: state.other ?? '',
    tries: 'x'.repeat(state.tries),
    machine: state.machineArguments.join(' '),
    ...(state.confirmed && { confirmed: state.confirmed }),
    ...(state.chosen && { chosen: state.chosen }),
  }
  const lines = Object.entries(variables).map(([name, value]) => `${name}=${value}\n`)
  const text = header + lines.join('')
  assert(text.length <= sectorBytes, 'the state of the boot slots fits into one sector')
  return utf8(text.padEnd(blockBytes, '#'))
}

/** Undefined when the file is damaged or names no slot. */
export function parseBootState(bytes: Uint8Array): BootState | undefined {
  const text = fromUtf8(bytes)
  if (bytes.length !== blockBytes || !text.startsWith(header)) return undefined
  const value = (name: string): string =>
    new RegExp(`^${name}=(.*)$`, 'm').exec(text)?.[1]?.trim() ?? ''
  const slot = toSlotName(value('slot'))
  if (slot === undefined) return undefined
  const other = toSlotName(value('other'))
  const confirmed = toSlotName(value('confirmed'))
  const chosen = toSlotName(value('chosen'))
  return {
    slot,
    other: other === slot ? undefined : other,
    ...(confirmed && (confirmed === slot || confirmed === other) && { confirmed }),
    ...(chosen && { chosen }),
    tries: value('tries').length,
    machineArguments: value('machine').split(' ').filter(isPlainArgument),
  }
}

export const toSlotName = (text: string): SlotName | undefined =>
  text === 'a' || text === 'b' ? text : undefined
