/** Refuses `submit --replace` and `load --replace` if they would restart or stop a unit that is in use. */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import { parseOptions, unitHash } from '../../../core/units/syntax/options.ts'
import type { UnitResponse } from '../../../node/api/response-schemas.ts'
import type { NodeClient } from '../node-client.ts'

const ranks: Readonly<Record<UnitResponse['desired'], number>> = {
  inactive: 0,
  loaded: 1,
  launched: 2,
}

/**
 * As in fleetctl, `submit` replaces only inactive units, and `load` replaces only units that are not launched.
 * Replacing any other unit would restart or stop it. A file with the same content replaces nothing and is
 * accepted. Throws JGD_CONFLICT.
 *
 * `file`: the new unit file. Without it, an instance gets the file of its template.
 */
export async function requireReplaceable(
  node: NodeClient,
  name: string,
  file: string | undefined,
  command: 'submit' | 'load',
): Promise<void> {
  const unit = await findUnit(node, name)
  const highest = command === 'submit' ? 'inactive' : 'loaded'
  if (unit === undefined || ranks[unit.desired] <= ranks[highest]) return
  const parsed = parseUnitName(name)
  const template = parsed.ok ? parsed.name.templateName : undefined
  const newFile = file ?? (template && (await findUnit(node, template))?.file)
  if (newFile === undefined || hasSameContent(newFile, unit.file)) return
  const suggestedCommand = unit.desired === 'launched' ? 'start' : 'load'
  const units = command === 'submit' ? 'inactive units' : 'units that are not launched'
  throw new JangadaError(
    'JGD_CONFLICT',
    `${name} is ${unit.desired}, and "${command} --replace" replaces only ${units}`,
    { hint: `jangada ${suggestedCommand} --replace ${name}, or first: jangada unload ${name}` },
  )
}

async function findUnit(node: NodeClient, name: string): Promise<UnitResponse | undefined> {
  try {
    return await node.getUnit(name)
  } catch (error) {
    if (isJangadaError(error, 'JGD_UNIT_UNKNOWN')) return undefined
    throw error
  }
}

function hasSameContent(file: string, other: string): boolean {
  const [a, b] = [parseOptions(file), parseOptions(other)]
  return a.ok && b.ok && unitHash(a.options) === unitHash(b.options)
}
