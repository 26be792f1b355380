/**
 * The restricted labels that a machine needs to get a volume's data, as a standby or as the target of an operation. The
 * volume's record keeps the rules of its units, because the data outlives them.
 */
import {
  meetsRequirement,
  restrictedRequirementsOf,
  unmeetableRequirement,
} from '../../base/machines/restricted-label.ts'
import { serviceOf } from '../../base/units/services.ts'
import { labelRulesCharactersMax } from '../../base/units/volume-policy.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { LabelRule, VolumeRecord } from '../records/schemas/unit.ts'
import type { Bundle, VolumeUser } from './bundles.ts'

/**
 * The rules that the volume has now, given those in its record. The rule of a service that is gone stays, until that
 * service returns without it, or a service has a new rule for the same label. Rules that are too many for a record become
 * one that no machine meets.
 */
export function labelRulesOf(
  { name, labelRules: recorded = [] }: Pick<VolumeRecord, 'name' | 'labelRules'>,
  { users }: Bundle,
): LabelRule[] {
  // A job that only works with the volume has no say in where it is kept.
  const deciding = users.filter(
    ({ volumes, isTransient, policy }) => volumes.includes(name) && (!isTransient || policy),
  )
  const current = deciding.flatMap(rulesOfUser)
  if (current.length === 0 && recorded.length === 0) return []
  const services = new Set(deciding.map((user) => serviceOf(user.name)))
  const known = new Set(recorded.map(ruleText))
  const changed = new Set(current.flatMap((rule) => (known.has(ruleText(rule)) ? [] : rule.key)))
  const kept = recorded.filter(({ service, key }) => !services.has(service) && !changed.has(key))
  const byText = new Map([...kept, ...current].map((rule) => [ruleText(rule), rule]))
  const rules = [...byText.keys()].toSorted().flatMap((text) => byText.get(text) ?? [])
  if (JSON.stringify(rules).length <= labelRulesCharactersMax) return rules
  return [{ service: rules[0]?.service ?? '', ...unmeetableRequirement }]
}

function rulesOfUser({ name, rules }: VolumeUser): LabelRule[] {
  const service = serviceOf(name)
  return restrictedRequirementsOf(rules).map((requirement) => ({ service, ...requirement }))
}

const ruleText = ({ key, values, isExcluded }: LabelRule): string =>
  `${isExcluded ? 'excludes' : 'requires'} ${key}=${values.join(' or ')}`

/** Returns a function that says why a machine may not get the bundle's data. An unknown machine meets no rule. */
export function labelRefusalOf(
  bundle: Bundle,
  records: readonly VolumeRecord[],
): (machine: MachineRecord | undefined) => string | undefined {
  const rules = bundle.volumes.flatMap((name) =>
    labelRulesOf(records.find((each) => each.name === name) ?? { name }, bundle),
  )
  return (machine) => {
    const broken = rules.find(
      (rule) => machine === undefined || !meetsRequirement(machine.metadata, rule),
    )
    if (broken === undefined) return undefined
    return broken.values.length === 0
      ? 'the units of the volume have too many rules for restricted labels'
      : `the data of ${broken.service} ${ruleText(broken)}`
  }
}
