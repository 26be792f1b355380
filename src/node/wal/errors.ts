/** The errors of a log directory (`wal` in the state directory), each with a hint for what to do next. */
import { type ErrorCode, isJangadaError, JangadaError } from '../../base/errors.ts'
import { DiskError } from '../../ports/files/disk.ts'

const renameAndRejoinHint =
  'Rename the log directory ("wal" in the state directory) and start again: the machine joins as a new member and ' +
  'receives the state from the others. If no other voter remains, keep the directory as it is.'

export const newerVersionHint = 'Run the version of Jangada that wrote it, or a newer one.'

/**
 * After these errors the log is intact. It can be opened again after the disk has been repaired.
 */
const intactLogCodes: ReadonlySet<ErrorCode> = new Set([
  'JGD_DISK_FULL',
  'JGD_DISK_READ_ONLY',
  'JGD_DISK_REFUSED',
])
/** These errors come from a resource limit or a missing permission, not from the disk. */
const limitOrPermissionErrnos: ReadonlySet<string> = new Set([
  'EMFILE',
  'ENFILE',
  'ENOMEM',
  'EACCES',
  'EPERM',
])

export const leavesLogIntact = (error: unknown): boolean =>
  isJangadaError(error) && intactLogCodes.has(error.code)

/**
 * After these errors the content of the log is not known, so the log is set aside: its directory is renamed to
 * `wal.aside-TIME`. After any other error the log is kept.
 */
const unusableLogCodes: ReadonlySet<ErrorCode> = new Set([
  'JGD_WAL_DAMAGED',
  'JGD_WAL_FOREIGN',
  'JGD_DISK_FAILED',
])

export const makesLogUnusable = (error: unknown): boolean =>
  isJangadaError(error) && unusableLogCodes.has(error.code)

/**
 * The errno for a file that is already closed. It never comes from the disk, only from a bug in Jangada.
 */
const closedFileReason = 'EBADF'

/** Whether the error comes from the disk rather than from a bug in Jangada. */
export const isDiskFailure = (error: unknown): error is DiskError =>
  error instanceof DiskError && error.reason !== closedFileReason

/** `file` is relative to the state directory. `offset` is the byte offset where the damage begins. */
export function damagedLogError(file: string, offset: number, problem: string): JangadaError {
  return new JangadaError('JGD_WAL_DAMAGED', `${file} is damaged at byte ${offset}: ${problem}`, {
    hint: renameAndRejoinHint,
    details: { file, offset },
  })
}

export function foreignLogError(file: string, problem: string): JangadaError {
  return new JangadaError('JGD_WAL_FOREIGN', `${file} belongs to another member: ${problem}`, {
    hint: 'Put this member\'s own log directory ("wal" in the state directory) back, or start with an empty one.',
    details: { file },
  })
}

/** The error for a member whose log directory is empty. `memberId` is the expected member. */
export function missingLogError(directory: string, memberId: number): JangadaError {
  const message = `there is no log in ${directory}, although this machine was member ${memberId}`
  return new JangadaError('JGD_WAL_FOREIGN', message, {
    hint: 'Put this member\'s log directory ("wal" in the state directory) back, or let the machine join as a new member.',
    details: { file: directory },
  })
}

export function unknownVersionError(file: string, version: number, known: number): JangadaError {
  const message = `${file} has format ${version}, and this version of Jangada supports format ${known}`
  return new JangadaError('JGD_WAL_VERSION', message, {
    hint: newerVersionHint,
    details: { file, version },
  })
}

/**
 * Gives a disk error its error code. `operation` is what failed, such as "opening the log".
 * - `JGD_DISK_FULL`: the log is intact, because all acknowledged data was already synced.
 * - `JGD_DISK_READ_ONLY`: the log is intact. This is true even after a failed sync, because the file system must be
 *   mounted again before the log can be reopened.
 * - `JGD_DISK_REFUSED`: the log is intact, because the system refused the call before any file changed.
 * - `JGD_DISK_FAILED`: the log cannot be trusted. This includes every failed sync except EROFS, even on a full disk:
 *   later reads may return cached data that never reached the disk (PostgreSQL's "fsyncgate", 2018).
 */
export function diskErrorOf(operation: string, cause: DiskError): JangadaError {
  const { reason, isSyncFailure } = cause
  if (!isSyncFailure && (reason === 'ENOSPC' || reason === 'EDQUOT')) {
    return new JangadaError('JGD_DISK_FULL', `the disk is full: ${operation} failed`, {
      hint: 'Free space on the file system of the state directory. The log is intact.',
      cause,
    })
  }
  if (reason === 'EROFS') {
    return new JangadaError(
      'JGD_DISK_READ_ONLY',
      `the file system is read-only: ${operation} failed`,
      {
        hint:
          'Read the kernel log, check the file system, and mount it for writing again, or ' +
          'restart the machine. The log is intact.',
        cause,
      },
    )
  }
  if (!isSyncFailure && limitOrPermissionErrnos.has(reason)) {
    return new JangadaError(
      'JGD_DISK_REFUSED',
      `the system returned ${reason} while ${operation}`,
      {
        hint:
          'Check the limits of this process for open files (LimitNOFILE) and memory, and ' +
          'the owner of the state directory. The log is intact.',
        cause,
      },
    )
  }
  return new JangadaError('JGD_DISK_FAILED', `the disk failed while ${operation}`, {
    hint: 'Check the free space and the kernel log of this machine. Jangada did not retry the failed disk operation.',
    cause,
  })
}

/**
 * An error for our own bugs. The files on disk are as they would be after a crash at that moment,
 * and can be read again.
 */
export function internalError(message: string, cause?: unknown): JangadaError {
  return new JangadaError('JGD_INTERNAL', message, {
    hint:
      'Start Jangada again. If the error repeats, run another version, and report this line to the ' +
      'developers. The log is intact.',
    cause,
  })
}
