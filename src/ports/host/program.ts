/** The `jangada` binary of this machine, with the previous and staged binaries stored next to it. */
import type { Architecture } from '../../base/machines/architecture.ts'

export interface ProgramFile {
  /** 64 lower-case hex digits. */
  readonly sha256: string
  readonly size: number
}

export interface StoredProgram extends ProgramFile {
  /** The bytes from `offset` on. */
  readonly read: (offset: number) => AsyncIterable<Uint8Array>
}

/** The version information that a binary reports. */
export interface ProgramInfo {
  readonly version: string
  /** The highest feature level that the binary knows. */
  readonly featureLevel: number
}

/** Manages the running, the previous and the staged `jangada` binary of this machine. */
export interface ProgramManager {
  readonly architecture: Architecture
  /** The binary of this process. */
  running(): Promise<StoredProgram>
  /** The binary with this digest: the running, the previous or the staged binary. */
  find(sha256: string): Promise<StoredProgram | undefined>
  /**
   * Writes another binary beside the running one, and runs it to see that it works on this machine. Nothing uses it
   * before `activate`. Rejects with JGD_DISK_FULL, JGD_DISK_READ_ONLY, JGD_DIGEST_MISMATCH or JGD_COMMAND_FAILED;
   * then nothing is left behind.
   */
  stage(chunks: AsyncIterable<Uint8Array>, file: ProgramFile): Promise<ProgramInfo>
  /**
   * Replaces the running binary with the staged binary, and keeps the old binary next to it. A process of the old
   * binary then watches the restarted node (`watchTrial` in `daemon/upgrade/trial.ts`).
   */
  activate(): Promise<void>
  /** Ends this node's process, so that its service manager restarts it. */
  restart(): void
}
