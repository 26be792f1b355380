/**
 * Finds the volumes that must stay on one machine, a **bundle**: those of one unit, of one group, of one set, and of units
 * that follow each other. They move and fail over together.
 */
import type { VolumeLabels } from '../../base/units/container-spec.ts'
import { forEachYielding } from '../../base/concurrency/parts.ts'
import type { PlacementRules } from '../../base/units/placement-rules.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'
import { strictestPolicy, type VolumePolicy } from '../../base/units/volume-policy.ts'
import type { VolumeSet } from '../records/schemas/volume.ts'

/** A unit that has volumes, or is in a group. */
export interface VolumeUser {
  readonly name: string
  readonly volumes: readonly string[]
  readonly rules: Pick<
    PlacementRules,
    | 'group'
    | 'machineOf'
    | 'fencing'
    | 'fencingTimeoutMs'
    | 'fencingGraceMs'
    | 'metadata'
    | 'excludedMetadata'
  >
  readonly policy: VolumePolicy | undefined
  readonly image: string
  readonly volumeLabels?: VolumeLabels | undefined
  /** It cannot write, so a failover does not need it to be fenced. */
  readonly onlyReadsVolumes?: true | undefined
  /** A row of a job, or the container of `compose run`. It binds no volumes together, because it ends soon. */
  readonly isTransient: boolean
  /** No unit, but a scheduled service of a project. Its volumes must follow its group between two runs too. */
  readonly isScheduled?: true
}

export interface Bundle {
  /** Sorted, and without host paths. */
  readonly volumes: readonly string[]
  /** The units that use the volumes, and the other units of their groups. */
  readonly users: readonly VolumeUser[]
  /** Undefined if no unit asks for one. */
  readonly policy: VolumePolicy | undefined
  /** Why the bundle cannot leave its machine. */
  readonly tie: string | undefined
}

/** The bundle of each volume that a unit or a set names, by the volume's name. */
export function* bundlesYielding(
  users: readonly VolumeUser[],
  sets: readonly Pick<VolumeSet, 'volumes'>[],
): Generator<undefined, ReadonlyMap<string, Bundle>> {
  const parts = new Partition()
  const usersByName = new Map<string, VolumeUser>()
  yield* forEachYielding(users, (user) => usersByName.set(user.name, user))
  for (const { volumes } of sets) parts.join(volumes)
  yield* forEachYielding(users, (user) => {
    if (user.isTransient) return
    const peers = user.volumes.length === 0 ? [] : user.rules.machineOf
    parts.join([...keysOf(user), ...peers.flatMap((peer) => usersByName.get(peer)?.volumes ?? [])])
  })
  const usersByRoot = new Map<string, VolumeUser[]>()
  yield* forEachYielding(users, (user) => {
    for (const root of new Set(keysOf(user).map((key) => parts.rootOf(key))))
      if (usersByRoot.get(root)?.push(user) === undefined) usersByRoot.set(root, [user])
  })
  const namesByRoot = new Map<string, Set<string>>()
  yield* forEachYielding([...users, ...sets], ({ volumes }) => {
    for (const name of volumes) {
      const root = parts.rootOf(name)
      namesByRoot.set(root, (namesByRoot.get(root) ?? new Set<string>()).add(name))
    }
  })
  const bundles = new Map<string, Bundle>()
  yield* forEachYielding(namesByRoot, ([root, all]) => {
    const own = usersByRoot.get(root) ?? []
    const volumes = [...all].filter((name) => !isHostPathsVolume(name)).toSorted()
    const bundle = { volumes, users: own, policy: policyOfUsers(own), tie: tieOf(own, usersByName) }
    for (const name of volumes) bundles.set(name, bundle)
  })
  return bundles
}

/** The bundle of a volume that nothing uses. */
export const unusedBundle = (volume: string): Bundle => ({
  volumes: [volume],
  users: [],
  policy: undefined,
  tie: undefined,
})

/** The units that stop while the volumes are locked. A job is waited for, and a schedule has no container. */
export const stoppingUnitsOf = ({ users }: Bundle): string[] =>
  users.flatMap((user) =>
    user.volumes[0] && !user.isTransient && !user.isScheduled ? user.name : [],
  )

/** The part of a bundle that is on one machine, if a new unit has joined volumes of several machines. */
export function partOf({ users: all, tie }: Bundle, volumes: readonly string[]): Bundle {
  const users = all.filter(
    (user) => user.volumes.length === 0 || user.volumes.some((name) => volumes.includes(name)),
  )
  return { volumes, users, policy: policyOfUsers(users), tie }
}

const policyOfUsers = (users: readonly VolumeUser[]): VolumePolicy | undefined =>
  strictestPolicy(users.flatMap(({ policy }) => policy ?? []))

/** No volume has a space in its name. */
const keysOf = ({ volumes, rules: { group }, isTransient }: VolumeUser): readonly string[] =>
  group === undefined || isTransient ? volumes : [...volumes, `group ${group}`]

function tieOf(
  users: readonly VolumeUser[],
  usersByName: ReadonlyMap<string, VolumeUser>,
): string | undefined {
  for (const { name, volumes, rules, isTransient } of users) {
    if (isTransient || volumes.length === 0) continue
    if (volumes.some(isHostPathsVolume))
      return `${name} also keeps data in a host path. Use a named volume, or declare the path shared or disposable`
    const peer = rules.machineOf.find((each) => !usersByName.get(each)?.volumes.length)
    if (peer !== undefined)
      return `${name} follows ${peer}, which would not move with it. Use Group= in place of MachineOf=`
  }
  return undefined
}

/** Disjoint sets of strings (union-find). */
class Partition {
  readonly #parents = new Map<string, string>()

  rootOf(key: string): string {
    let root = key
    for (let up = this.#parents.get(root); up !== undefined; up = this.#parents.get(root)) root = up
    if (root !== key) this.#parents.set(key, root)
    return root
  }

  join(keys: readonly string[]): void {
    const [first, ...others] = new Set(keys.map((key) => this.rootOf(key)))
    if (first !== undefined) for (const root of others) this.#parents.set(root, first)
  }
}
