/** The units that use a secret, and the hashes that make their machines replace the containers. */
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { hasHealthyContainer } from '../../core/network/serving.ts'
import { secrets } from '../../core/records/keyspace.ts'
import type {
  PlacementRecord,
  UnitRecord,
  UnitStateRecord,
} from '../../core/records/schemas/unit.ts'
import type { SecretConsumer } from '../../core/rollout/secret-restarts.ts'
import type { ClusterRecords } from './cluster-records.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'
import { unitFileOf } from './unit-files.ts'

/**
 * The `hash` for a unit's record: the hash of its file, combined with the `restartVersion` of each secret that has one.
 * Deployments call this function too, so that a rollback or a new replica gets the hash of the running containers.
 */
export async function hashWithSecrets(
  store: RecordReader,
  fileHash: string,
  names: readonly string[],
): Promise<string> {
  const lines = [fileHash]
  for (const name of names) {
    const version = (await readLocalRecord(store, secrets, name))?.value.restartVersion
    if (version !== undefined) lines.push(`${name}:${version}`)
  }
  return lines.length === 1 ? fileHash : toHex(sha1(utf8(lines.join('\n'))))
}

/** Instances of jobs and one-off containers are left out, because a restart would throw away their work. */
export function secretConsumersOf(records: ClusterRecords, secret: string): SecretConsumer[] {
  const consumers = [...records.units.values()].filter((unit) => {
    const { secrets: names, job, isOneOff } = unitFileOf(unit)
    return unit.desired === 'launched' && names.includes(secret) && job === undefined && !isOneOff
  })
  if (consumers.length === 0) return []
  const placements = Map.groupBy(
    records.placements.map(({ value }) => value),
    ({ unit }) => unit,
  )
  return consumers.map((unit) => consumerOf(records, unit, placements.get(unit.name) ?? []))
}

function consumerOf(
  records: ClusterRecords,
  unit: UnitRecord,
  placements: readonly PlacementRecord[],
): SecretConsumer {
  const { name, hash } = unit
  const { update, isGlobal, order, hasJobMode = false } = unitFileOf(unit)
  // Copies on the same machine take turns. With `OrderScope=cluster`, all copies with the same file take turns.
  const queues = placements
    .slice(0, isGlobal ? undefined : 1)
    .map(({ machine }) => order?.fileHash ?? machine)
  const states = placements.flatMap(({ machine }) => records.states.get(`${machine}/${name}`) ?? [])
  const serving = states.filter(hasHealthyContainer)
  const crash = records.crashes.get(name)
  const results = [
    ...[unit, ...placements].flatMap(({ ended }) => ended?.active ?? []),
    ...(crash?.hash === hash && crash.startLimitHit ? ['failed'] : []),
    // The leader records an exit only after a delay, and never with `RemainAfterExit=`.
    ...states.flatMap(({ active, sub, containerId }) => {
      if (sub === 'exited') return 'inactive'
      return containerId !== '' && (active === 'inactive' || active === 'failed') ? active : []
    }),
  ]
  return {
    name,
    update,
    restartsInTurn: unit.restartsInTurn === true,
    hasJobMode,
    queues: queues.length > 0 ? queues : [order?.fileHash ?? name],
    ended: results.includes('inactive') ? 'completed' : results.length > 0 ? 'failed' : undefined,
    isServing: serving.length > 0,
    isUpdating: serving.some(isOfUnfinishedUpdate),
    runsOldContainer: serving
      .filter(({ machine }) => records.machines.get(machine)?.status !== 'lost')
      .some((state) => state.hash !== hash || isOfUnfinishedUpdate(state)),
    hasFailed:
      crash?.hash === hash || states.some((state) => state.hash === hash && isFailure(state)),
  }
}

/** Call only for a state with a healthy container. */
const isOfUnfinishedUpdate = ({ active }: UnitStateRecord): boolean =>
  active !== 'active' && active !== 'unknown'

/**
 * Even an exit with code 0 counts as a failure, because it pauses an update. Restarts count too, because a new crash
 * loop spends little time in `auto-restart`.
 */
const isFailure = ({ active, sub, health, containerId, restarts }: UnitStateRecord): boolean =>
  active === 'failed' ||
  sub === 'auto-restart' ||
  (sub.startsWith('start') && restarts > 0) ||
  health === 'unhealthy' ||
  (active === 'inactive' && containerId !== '')
