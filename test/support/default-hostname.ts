/** For comparisons with programs that name a container with a volume after its id. */
import { readLabels } from '../../src/core/reconcile/labels.ts'
import { defaultHostnameOf } from '../../src/core/units/default-hostname.ts'

/** Replaces the default host name of the container with these labels. Changes nothing for one that is no unit's. */
export function replaceDefaultHostname(
  text: string,
  labels: Readonly<Record<string, string>> | null | undefined,
  id: string,
): string {
  const unit = readLabels(labels ?? {})?.unit
  const name = unit && defaultHostnameOf({ Image: '' }, { unit, isGlobal: false, machineId: '' })
  return name ? text.replace(new RegExp(`(?<![\\w.-])${name}(?![\\w.-])`), id) : text
}
