/** What is kept on purpose, and may therefore be larger than after day 60. */
import { generationCharactersMax } from '../../../src/core/records/decode.ts'
import { leftMachinesMax } from '../../../src/node/cluster-state/left-machines.ts'
import { eventsMax } from '../../../src/node/leader/housekeeping.ts'
import { imagesPerMachineMax } from '../../../src/node/leader/image-holders.ts'

/**
 * A name begins with its unit, as in `bytes of memory Housekeeping.#tokensSeen`. Machines are replaced and change their
 * roles, so a size is that of the machine on which it is largest.
 */
export type Sizes = ReadonlyMap<string, number>

/** The function gets the bound of a size that must not grow, and returns the bound of these sizes. */
type Bound = readonly [names: RegExp, sizeMax: (usualMax: number) => number]

const kibibyte = 1024
const mebibyte = 1024 * kibibyte

export function boundsOfKept(before: Sizes, after: Sizes): Bound[] {
  const growthOf = (name: string): number =>
    Math.max(0, (after.get(name) ?? 0) - (before.get(name) ?? 0))
  const newEvents = growthOf('number of records /jangada/events/')
  const eventBytes = after.get('bytes of records /jangada/events/') ?? 0
  const removedMachines = Math.min(growthOf('number of removed machines'), leftMachinesMax)
  return [
    // Events are deleted by their number, not by their age. They are in the store's memory, and in two snapshots.
    [/^number of records \/jangada\/events\//, () => eventsMax],
    [/^bytes of records \/jangada\/events\//, (usual) => usual + 400 * newEvents],
    [/^bytes of memory OrderedMap\.#chunks/, (usual) => usual + 600 * newEvents],
    [/^bytes of files wal\/snapshots\//, (usual) => usual + 2 * 400 * newEvents],
    // The Raft log grows to four times the size of the store before the next snapshot. A segment has 128 KiB here.
    [/^bytes of files wal\/segments\//, (usual) => usual + 6 * eventBytes],
    [/^number of files wal\/segments\//, (usual) => usual + (6 * eventBytes) / (128 * kibibyte)],
    [/^bytes of memory LogWindow\.#entries/, (usual) => usual + 4 * eventBytes],
    // The records of the last removed machines stay, and so does what each node knows of them.
    [
      /^number of records \/jangada\/machines\/|^number of removed/,
      (usual) => usual + removedMachines,
    ],
    [/^bytes of records \/jangada\/machines\//, (usual) => usual + kibibyte * removedMachines],
    [
      /^bytes of memory (KnownMachines\.|ServedSummaries\.|HeartbeatRelay\.#lastHeartbeats|memoize)/,
      (usual) => usual + kibibyte * removedMachines,
    ],
    // Views share decoded records, so those of removed machines may count for any view of the machines.
    [
      /^bytes of memory (Record|ChangeTracking)View\.#values/,
      (usual) => usual + kibibyte * removedMachines,
    ],
    // The audit log has a quota for each kind of entry, and the last uses of 10,000 tokens.
    [/^bytes of files audit\/\w+\//, () => 4 * mebibyte],
    [/^bytes of (files audit\/token-uses|memory AuditLog\.#uses)/, () => 10_000 * 100],
    // Each of four tables of metrics has 1,152 frames. Skipped time has no frames, so they take months to fill.
    [/^bytes of memory (Archive\.#frames|HistoryFiles\.#files)/, () => 4 * 1152 * 600],
    [/^bytes of files metrics\//, () => 1152 * 200],
    [/^number of files metrics\//, () => 1152 / 10],
    // The last output of removed units: 128 files on their machine, and 16 MiB for each machine on two members.
    [/^number of files previous-runs\//, () => 128],
    [/^bytes of (files previous-runs\/|memory PreviousRuns\.)/, () => 128 * kibibyte],
    [/^bytes of memory CopyStore\./, () => 16 * mebibyte],
    // That of a removed machine is on disk for a week.
    [/^bytes of files log-copies\//, () => 16 * kibibyte],
    // The leader lists an image for ten minutes in which no time is skipped.
    [/^bytes of memory ImageHolders\./, () => imagesPerMachineMax * kibibyte],
    // Decoded records are cached in two generations.
    [/^bytes of memory decode\.ts:(recent|older)/, () => 3 * generationCharactersMax],
  ]
}
