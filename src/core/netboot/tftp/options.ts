/**
 * Decides which transfer options are granted: only those that the client asked for, within our
 * bounds.
 */
import type { ReadRequest } from './packet.ts'

export interface TransferOptions {
  readonly blockBytes: number
  /** The number of blocks sent before the server waits for an acknowledgement (RFC 7440). */
  readonly windowBlocks: number
  /** The options of the OACK (option acknowledgement), in the order of the request. If empty, no OACK is sent. */
  readonly granted: ReadonlyMap<string, string>
}

/** The block size of RFC 1350, for clients that do not ask for another one. */
const blockBytesDefault = 512
const blockBytesMin = 8
/** If a block is lost, up to a whole window is sent again. On a local link, larger windows are no faster. */
export const windowBlocksMax = 64
/**
 * A new transfer's window is at most this number divided by the number of running transfers, and at least 1. Although
 * earlier transfers keep their larger windows, the windows of 1,024 transfers add up to fewer than 3,200 blocks. This
 * bounds the work of one turn of the event loop.
 */
const sharedWindowBlocks = 512

/**
 * Chooses block size and window. `mtuBytes` is the MTU of the link: a block with its IP, UDP and
 * TFTP headers must not be fragmented. `transfers` is the number of running transfers, including this one.
 */
export function negotiateOptions(
  request: ReadRequest,
  fileBytes: number,
  mtuBytes: number,
  transfers = 1,
): TransferOptions {
  const granted = new Map<string, string>()
  let blockBytes = blockBytesDefault
  let windowBlocks = 1
  for (const [name, value] of request.options) {
    const requested = /^[0-9]{1,10}$/.test(value) ? Number(value) : undefined
    if (requested === undefined) continue
    if (name === 'blksize' && requested >= blockBytesMin) {
      blockBytes = Math.min(requested, mtuBytes - 32)
      granted.set(name, String(blockBytes))
    } else if (name === 'windowsize' && requested >= 1) {
      const share = Math.max(1, Math.floor(sharedWindowBlocks / transfers))
      windowBlocks = Math.min(requested, windowBlocksMax, share)
      granted.set(name, String(windowBlocks))
    } else if (name === 'tsize') {
      granted.set(name, String(fileBytes))
    }
  }
  return { blockBytes, windowBlocks, granted }
}

/**
 * Normalizes a requested file name: firmware may write `\` instead of `/`, or begin with a separator. Returns the name
 * only if it is on the allow-list, so that no path is ever built from a request.
 */
export function allowedName(
  fileName: string,
  isAllowed: (name: string) => boolean,
): string | undefined {
  const name = fileName.replace(/\\/g, '/').replace(/^\/+/, '')
  return isAllowed(name) ? name : undefined
}
