/** Records for the tests of `core/volumes`. Machine `a` owns the volume `data`, and `b` is its standby. */
import { defaultPlacementRules } from '../../../src/base/units/placement-rules.ts'
import type { ConditionType, MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { VolumeRecord } from '../../../src/core/records/schemas/unit.ts'
import type {
  VolumeOperation,
  VolumeSet,
  VolumeStoreReport,
} from '../../../src/core/records/schemas/volume.ts'
import type { Situation } from '../../../src/core/volumes/begin.ts'
import type { VolumeUser } from '../../../src/core/volumes/bundles.ts'
import { failureDomain } from '../../../src/core/voters/domain.ts'

export const [a, b, c, d] = ['a', 'b', 'c', 'd'].map((each) => each.repeat(32)) as [
  string,
  string,
  string,
  string,
]
export const [setId, treeId, operationId] = ['1', '2', '3'].map((each) => each.repeat(16)) as [
  string,
  string,
  string,
]
export const nowMs = 1_000_000
export const policy = { copies: 2, intervalMs: 10_000 }

export const machine = (id: string, changes: Partial<MachineRecord> = {}): MachineRecord =>
  ({
    id,
    name: id[0],
    metadata: {},
    status: 'ready',
    statusSinceMs: 0,
    durable: true,
    ...changes,
  }) as MachineRecord

export const lost = (forMs: number) => ({ status: 'lost', statusSinceMs: nowMs - forMs }) as const

export const withCondition = (type: ConditionType, forMs = 0, reason = '') => ({
  conditions: [{ type, status: true, reason, message: '', sinceMs: nowMs - forMs }],
})

export const readOnlyPool = (forMs: number) =>
  withCondition('PoolUnwritable', forMs, 'MountedReadOnly')

/** A machine that has just returned, and was lost for this long in all. */
export const flapping = (lostMs: number) => ({
  ...withCondition('Flapping'),
  statusSinceMs: nowMs,
  losses: { count: 3, lastMs: nowMs - 1000, earlierMs: lostMs - 1000 },
})

export const record = (changes: Partial<VolumeRecord> = {}): VolumeRecord => ({
  v: 1,
  name: 'data',
  machine: a,
  driver: 'local',
  unit: 'db.service',
  sinceMs: 0,
  state: 'present',
  ...changes,
})

export const set = (changes: Partial<VolumeSet> = {}): VolumeSet => ({
  v: 1,
  id: setId,
  volumes: ['data'],
  owner: a,
  epoch: 1,
  tree: treeId,
  standbys: [b],
  policy,
  images: [],
  sinceMs: 0,
  ...changes,
})

export const operation = (changes: Partial<VolumeOperation> = {}): VolumeOperation => ({
  v: 1,
  id: operationId,
  kind: 'move',
  phase: 'preparing',
  volumes: ['data'],
  from: a,
  to: b,
  imported: [],
  unseen: [],
  replaces: [],
  images: [],
  startedMs: nowMs,
  sinceMs: nowMs,
  ...changes,
})

export const user = (
  name: string,
  volumes: readonly string[],
  {
    rules,
    ...changes
  }: Partial<Omit<VolumeUser, 'rules'>> & { rules?: Partial<VolumeUser['rules']> } = {},
): VolumeUser => ({
  name,
  volumes,
  policy: undefined,
  image: 'postgres',
  isTransient: false,
  ...changes,
  rules: { ...defaultPlacementRules, fencing: 'stop', fencingTimeoutMs: 2000, ...rules },
})

/** A report with a copy of this age. */
export const copy = (ageMs: number): Partial<VolumeStoreReport> => ({
  copies: [{ set: setId, snapshot: `1-${nowMs - ageMs}-${nowMs - ageMs}` }],
})

export interface SituationOptions extends Partial<Pick<Situation, 'records' | 'sets'>> {
  readonly machines?: Readonly<Record<string, Partial<MachineRecord>>>
  readonly reports?: Readonly<Record<string, Partial<VolumeStoreReport>>>
  readonly bundle?: Partial<Situation['bundle']>
}

export function situation(options: SituationOptions = {}): Situation {
  const {
    machines = {},
    reports = { [b]: copy(10_000) },
    records = [record()],
    sets = [set()],
  } = options
  const users = [user('db.service', ['data'])]
  return {
    nowMs,
    records,
    sets,
    domainOf: failureDomain,
    bundle: {
      volumes: ['data'],
      users,
      policy: sets[0]?.policy,
      tie: undefined,
      ...options.bundle,
    },
    machine: (id) => machine(id, machines[id]),
    report: (id) => ({ v: 1, machine: id, copies: [], steps: [], aside: [], ...reports[id] }),
  }
}
