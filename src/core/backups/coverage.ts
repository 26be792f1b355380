/** Compares what a backup can have with the data that the cluster's units keep. */
import {
  isAccepted,
  type Omission,
  omissionReasons,
  type OtherData,
  type UnsavedData,
} from '../../base/backups/omissions.ts'
import { globMatches } from '../../base/text/glob.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'
import type { BackupSettings, BackupTarget } from '../records/schemas/backup.ts'
import type { VolumeRecord } from '../records/schemas/unit.ts'

/** What a unit keeps outside the volumes that have records. */
export interface DataUser {
  readonly service: string
  readonly otherData: readonly OtherData[]
  /** Paths in the container. Only the unit's machine knows those that the image declares. */
  readonly anonymousVolumePaths: readonly string[]
}

export interface RecordedVolume {
  readonly name: string
  /** Its machine is no longer in the cluster, and no other one has a copy. So waiting does not help. */
  readonly isOrphaned: boolean
}

export interface Coverage {
  /** The volumes that a backup must have. */
  readonly volumes: readonly string[]
  /** All other data, in the order of `omissionReasons`. */
  readonly leftOut: readonly Omission[]
}

/** `settings.volumes` applies only to volumes: `shop_*` must not hide that the database of `shop` is in none. */
export function coverageOf(
  settings: Pick<BackupSettings, 'volumes' | 'excluded'>,
  recorded: readonly RecordedVolume[],
  users: readonly DataUser[],
): Coverage {
  const isExcluded = (name: string) => settings.excluded.some((each) => globMatches(each, name))
  const isChosen = (name: string) =>
    settings.volumes.some((each) => globMatches(each, name)) && !isExcluded(name)
  const leftOut = new Map<string, Omission>()
  const add = (name: string, reason: Omission['reason'], isWanted: boolean): void =>
    void leftOut.set(name, { name, reason: isWanted ? reason : 'excluded' })
  const records = Map.groupBy(recorded, ({ name }) => name)
  const uncopyable = new Set<string>()
  for (const { service, otherData, anonymousVolumePaths } of users) {
    const anonymous = anonymousVolumePaths.map((path) => ({ reason: 'anonymous' as const, path }))
    for (const data of [...otherData, ...anonymous]) {
      const name = 'path' in data ? `${service}:${data.path}` : data.volume
      // A global unit that runs on one machine has a volume like any other.
      if (data.reason === 'per-machine' && records.get(name)?.length === 1) continue
      add(name, data.reason, 'path' in data ? !isExcluded(name) : isChosen(name))
      uncopyable.add(name)
    }
  }
  const volumes = new Set<string>()
  for (const { name, isOrphaned } of recorded) {
    if (isHostPathsVolume(name) || uncopyable.has(name)) continue
    if (isChosen(name) && !isOrphaned) volumes.add(name)
    else add(name, 'removed-machine', isChosen(name))
  }
  const rankOf = ({ reason }: Omission): number => omissionReasons.indexOf(reason)
  return {
    volumes: [...volumes],
    leftOut: [...leftOut.values()].toSorted((a, b) => rankOf(a) - rankOf(b)),
  }
}

const everything = { volumes: ['*'], excluded: [] }

export function findUnsavedData(
  targets: readonly BackupTarget[],
  volumes: readonly VolumeRecord[],
  users: readonly DataUser[],
): UnsavedData {
  const recorded = volumes
    .filter(({ state }) => state !== 'missing')
    .map(({ name }) => ({ name, isOrphaned: false }))
  const hasTarget = targets.length > 0
  const settings = hasTarget ? targets.map((each) => each.settings) : [everything]
  const coverages = settings.map((each) => coverageOf(each, recorded, users))
  const wanted = new Set(coverages.flatMap((each) => each.volumes))
  const saved = targets.flatMap(({ success }, at) =>
    success === undefined ? [] : (success.volumes ?? coverages[at]?.volumes ?? []),
  )
  return {
    hasTarget,
    volumes: [...wanted.difference(new Set(saved))].toSorted(),
    leftOut: coverages.flatMap((each) => each.leftOut).filter((each) => !isAccepted(each)),
  }
}
