/**
 * An encrypted restic repository. Each of its snapshots has one file. Methods reject with JGD_BACKUP_PASSPHRASE,
 * JGD_BACKUP_NO_REPOSITORY, JGD_BACKUP_NO_SPACE, JGD_BACKUP_TARGET or JGD_TOOL_MISSING, also when the signal aborts.
 */
import type { Bytes } from '../engine/volume-store.ts'

export type OpenRepository = (access: RepositoryAccess, signal: AbortSignal) => Repository

export interface RepositoryAccess {
  /** `/DIRECTORY`, `s3://BUCKET[/PATH]` or `sftp://USER@HOST[:PORT]/DIRECTORY`. */
  readonly url: string
  readonly passphrase: string
  readonly s3?: Readonly<Record<'endpoint' | 'region' | 'keyId' | 'secretKey', string>>
  /** `hostKeys`: the server's public keys, each as `TYPE BASE64`. */
  readonly ssh?: { readonly privateKey: string; readonly hostKeys: readonly string[] }
}

export interface RepositorySnapshot {
  /** Eight hex digits. */
  readonly id: string
  readonly host: string
  readonly tags: readonly string[]
}

export interface Repository {
  create(): Promise<void>
  /**
   * All snapshots. If some exist but cannot be read, it rejects with JGD_BACKUP_TARGET, unless `onUnreadable` takes their
   * ids. Like `read` and `check`, it writes nothing, not even a lock.
   */
  list(onUnreadable?: (ids: readonly string[]) => unknown): Promise<readonly RepositorySnapshot[]>
  /**
   * Resolves with the id of a new snapshot. If `content` throws, or this process dies, the snapshot may still be stored,
   * with the file cut short. That cannot happen to a `Uint8Array`. If `content` throws, this rejects with that error.
   */
  write(
    file: string,
    about: Omit<RepositorySnapshot, 'id'>,
    content: Bytes | Uint8Array,
  ): Promise<string>
  read(file: string, id: string): Bytes
  /** Removes the locks of dead processes on this machine, and all that are older than half an hour. */
  unlock(): Promise<{ readonly isStillLocked: boolean }>
  /** Deletes these snapshots, in any order. Rejects unless all are gone. */
  forget(ids: readonly string[]): Promise<void>
  /** Deletes the data that no snapshot has. Rejects if some of it cannot be deleted. */
  prune(): Promise<void>
  /** Checks that the data of all snapshots exists, without reading it. Also rejects with JGD_BACKUP_DAMAGED. */
  check(): Promise<void>
}
