/**
 * Only operators can set labels with this prefix. An attacker with root on a worker cannot add such a label, and so
 * cannot attract the units that require the label. In Kubernetes, `node-restriction.kubernetes.io/`
 * has the same purpose.
 */
export const restrictedPrefix = 'restricted.'

export const isRestrictedLabel = (label: string): boolean => label.startsWith(restrictedPrefix)

/** A machine's label `key` must have one of the values, or with `isExcluded` none of them. */
export interface LabelRequirement {
  readonly key: string
  readonly values: string[]
  readonly isExcluded?: true
}

/** Stands for requirements that are too many for a record. No machine meets it. */
export const unmeetableRequirement: LabelRequirement = { key: restrictedPrefix, values: [] }

interface LabelRules {
  readonly metadata: Readonly<Record<string, readonly string[]>>
  readonly excludedMetadata: readonly { readonly key: string; readonly value: string }[]
}

export function labelRequirementsOf(rules: LabelRules): LabelRequirement[] {
  const all: LabelRequirement[] = []
  for (const [key, values] of Object.entries(rules.metadata)) all.push({ key, values: [...values] })
  for (const { key, value } of rules.excludedMetadata)
    all.push({ key, values: [value], isExcluded: true })
  return all
}

export const restrictedRequirementsOf = (rules: LabelRules): LabelRequirement[] =>
  labelRequirementsOf(rules).filter(({ key }) => isRestrictedLabel(key))

export function meetsRequirement(
  labels: Readonly<Record<string, string>>,
  { key, values, isExcluded }: LabelRequirement,
): boolean {
  const hasValue = values.some((value) => labels[key] === value)
  return isExcluded ? !hasValue : hasValue
}
