/** The steps that a boot node observes while a machine boots. `boot.ts` turns these steps into stages. */
import type { ErrorCode } from '../../../base/errors.ts'
import type { DhcpClient, Platform } from '../dhcp/client.ts'
import type { Mac } from '../hardware.ts'

/** Firmware, iPXE and the system each send their own DHCP requests. */
interface ClientStep {
  readonly client: DhcpClient['kind']
  /** Firmware and iPXE name it. */
  readonly platform?: Platform | undefined
  /** iPXE asks because its script told it to, and not because the machine has started. */
  readonly isRetry?: boolean
}

/**
 * The status words that the initramfs reports to the boot node, as the last part of a URL. The set is fixed: free
 * text would let any host on the boot link write to the operator's terminal.
 */
export const reportedWords = [
  'system-starts',
  'no-download',
  'damaged-download',
  'no-memory',
  'no-root',
] as const
export type ReportedWord = (typeof reportedWords)[number]

export type BootStep =
  | (ClientStep & { readonly kind: 'discover' | 'ack' })
  /** The node had no address to offer. */
  | (ClientStep & { readonly kind: 'no-offer'; readonly code: ErrorCode })
  /** The machine took the offer of another DHCP server. */
  | (ClientStep & { readonly kind: 'other-server' })
  /** The machine got no reply, because nothing that this node serves runs on it. */
  | { readonly kind: 'no-loader'; readonly platform: Platform }
  | { readonly kind: 'file-begin'; readonly file: string }
  | { readonly kind: 'file-end'; readonly file: string; readonly complete: boolean }
  /** `otherSystem`: the name of an image whose machines do not join the cluster. */
  | { readonly kind: 'script'; readonly otherSystem?: string }
  /** The machine's boot profile makes it start from its own disk. */
  | { readonly kind: 'own-disk' }
  /** The machine got a script that makes it wait and ask again. */
  | { readonly kind: 'wait'; readonly reason: string; readonly lacks?: ScriptPart | undefined }
  | { readonly kind: 'report'; readonly word: ReportedWord }
  /** The cluster did not let the machine join. */
  | { readonly kind: 'refused'; readonly code: ErrorCode }

/** `atMs` is wall time. */
export type OnBootStep = (mac: Mac, step: BootStep, atMs: number) => void

/** What a boot node may lack for a boot script. */
export const scriptParts = ['image', 'binary', 'nonce'] as const
export type ScriptPart = (typeof scriptParts)[number]
