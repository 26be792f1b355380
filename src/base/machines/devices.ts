/** Which paths under `/dev` a machine reports, and the scheduler compares with the `--device` flags of units. */

/**
 * Paths that are not hardware, that every machine has, or that change all the time. They would only make the records of
 * machines larger. A later release may add to this pattern, but not remove from it: the machines of this release would
 * seem to lack those devices.
 */
const unreported =
  /^\/dev\/(?:block|char|cpu|fd|hugepages|mqueue|pts|shm|disk\/(?!by-id(?:\/|$))[^/]+|(?:loop|tty|vcs[au]?)\d*)(?:\/|$)|\/\./

/** `path` has no repeated or trailing slashes. */
export const isReportedDevice = (path: string): boolean =>
  path.startsWith('/dev/') && !unreported.test(path)
