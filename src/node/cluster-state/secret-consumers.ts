/** The units that use a secret, and what a new value does to them. */
import { serviceOf } from '../../base/units/services.ts'
import {
  ignoresSecrets,
  isLaunched,
  isServing,
  replicasOfUnit,
} from '../../core/rollout/replicas.ts'
import type { ClusterRecords } from './cluster-records.ts'
import { unitFileOf } from './unit-files.ts'

export interface SecretConsumer {
  readonly name: string
  readonly isServing: boolean
  /** A container has run with the unit's current file, so it has got a value. */
  readonly hasRun: boolean
  /** The rollout controller restarts the unit for a new value. */
  readonly restarts: boolean
}

/** The launched units that use the secret, except instances of jobs and one-off containers. */
export function secretConsumersOf(records: ClusterRecords, secret: string): SecretConsumer[] {
  const consumers = [...records.units.values()].filter((unit) => {
    const { secrets, job, isOneOff } = unitFileOf(unit)
    return secrets.includes(secret) && job === undefined && !isOneOff
  })
  const placements = Map.groupBy(records.placements, ({ value }) => value.unit)
  return [...Map.groupBy(consumers, ({ name }) => serviceOf(name))].flatMap(([, own]) => {
    const units = own.map(({ next: _next, ...record }) => ({
      name: record.name,
      record,
      lostMachines: [],
      crash: records.crashes.get(record.name),
      copies: (placements.get(record.name) ?? []).map(({ value: placement }) => {
        const { machine } = placement
        return { machine, placement, state: records.states.get(`${machine}/${record.name}`) }
      }),
    }))
    const rulesOf = (unit: string) =>
      unitFileOf(records.units.get(unit) as (typeof own)[number]).rollout
    const service = { rulesOf, record: undefined, restartVersionOf: () => undefined }
    const replicas = units.flatMap((unit) => replicasOfUnit(service, unit))
    const summary = { hasSeveral: replicas.length > 1, isServing: replicas.some(isServing) }
    return [...Map.groupBy(replicas.filter(isLaunched), ({ unit }) => unit.name)].map(
      ([unit, copies]) => ({
        name: unit,
        isServing: copies.some(isServing),
        hasRun: copies.some(
          (each) => each.condition.kind === 'ready' || each.unit.ended?.exit.isFailure === true,
        ),
        restarts: !copies.some((each) => ignoresSecrets(each, summary)),
      }),
    )
  })
}
