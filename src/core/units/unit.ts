/**
 * Parses a unit file. A unit runs as a container if it can, and otherwise as a host unit under the machine's
 * systemd. `RunAs=` overrides this choice.
 */
import { parseContainerOptions, type ParseOptions, parseContainerUnit } from './container-unit.ts'
import { Diagnostics } from './syntax/diagnostics.ts'
import { readHostUnit } from './host/host-unit.ts'
import { parseUnitName, unitTypeOf } from './names.ts'
import { parseOptions } from './syntax/options.ts'
import { valuesOfKey } from './sections/service.ts'
import type { HostUnitSpec, LocatedOption, ParseResult, UnitWarning } from './types.ts'

/** Returns the unit's spec, or all reasons for refusing the file, with their lines. */
export function parseUnit(name: string, text: string, given: ParseOptions = {}): ParseResult {
  const parsed = parseOptions(text)
  const { options } = parsed
  const runAs = valuesOfKey(options, 'X-Fleet', 'RunAs').at(-1)
  const type = unitTypeOf(name)
  if (type !== 'service' && type !== undefined) {
    return parseHostUnit(
      name,
      text,
      { line: 0, reason: `only systemd can run a ${type} unit` },
      given,
    )
  }
  if (runAs?.value === 'host') {
    return parseHostUnit(name, text, { line: runAs.line, reason: 'RunAs=host is set' }, given)
  }
  const container = parsed.ok
    ? parseContainerOptions(name, options, given)
    : parseContainerUnit(name, text, given)
  const mustBeContainer = runAs !== undefined || options.some(isContainerSection)
  if (container.ok || container.firstProblemNeedingSystemd === undefined || mustBeContainer)
    return container
  const { line, reason } = container.firstProblemNeedingSystemd
  return parseHostUnit(name, text, { line, reason }, given)
}

const isContainerSection = ({ section }: LocatedOption): boolean =>
  section === 'Container' || section === 'X-Compose'

/** Parses the file as a host unit, even if it could run as a container. `whyNotContainer` is the caller's reason. */
export function parseHostUnit(
  nameText: string,
  text: string,
  whyNotContainer: Omit<UnitWarning, 'file'>,
  { file = nameText, isNew = false }: ParseOptions = {},
): ParseResult<HostUnitSpec> {
  const diagnostics = new Diagnostics({ file, isNew })
  const parsed = parseOptions(text)
  for (const { line, reason } of parsed.ok ? [] : parsed.problems) {
    diagnostics.add(line, reason, 'JGD_UNIT_SYNTAX')
  }
  const name = parseUnitName(nameText)
  if (!name.ok) diagnostics.add(0, name.reason, 'JGD_UNIT_NAME')
  const { options } = parsed
  const spec = name.ok ? readHostUnit(name.name, options, whyNotContainer, diagnostics) : undefined
  const { problems, warnings } = diagnostics
  if (spec === undefined || problems.length > 0) return { ok: false, problems, warnings }
  return { ok: true, spec, options, warnings }
}
