/**
 * Decides whether a write to a file may be synchronous: whether the main thread calls `writeSync`, instead of
 * passing the write to another thread. The write only copies into the kernel's cache, which takes
 * microseconds; the handoff to a thread takes ten times as long. But when the disk is busy, a write can block for as
 * long as an fdatasync, and a synchronous write would delay the heartbeats too. So writes are
 * synchronous only if the last fdatasync was quick.
 */

/** The largest synchronous write. Copying more bytes would take longer than passing the write to another thread. */
const bytesMax = 64 * 1024
/** An fdatasync within this time shows that the disk is not busy. On an idle hard disk it takes ten milliseconds. */
const quickSyncMs = 20
/** A write that took longer was delayed by the disk, even if the syncs were quick. */
const slowWriteMs = 3
/** After a delayed write, no write is synchronous for this long. */
const pauseMs = 10_000

export class SyncWritePolicy {
  /** False at first: the speed is unknown until the first sync. */
  #isDiskQuick = false
  #pausedUntilMs = 0

  mayWriteSynchronously(bytes: number, nowMs: number): boolean {
    return this.#isDiskQuick && bytes <= bytesMax && nowMs >= this.#pausedUntilMs
  }

  /**
   * Call this when a sync begins. Until the sync has ended, a synchronous write might have to wait for it.
   */
  syncStarted(): void {
    this.#isDiskQuick = false
  }

  syncEnded(durationMs: number): void {
    this.#isDiskQuick = durationMs <= quickSyncMs
  }

  recordSynchronousWrite(durationMs: number, nowMs: number): void {
    if (durationMs > slowWriteMs) this.#pausedUntilMs = nowMs + pauseMs
  }
}
