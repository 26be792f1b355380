/** Requests unit changes, and prints the results. */
import { type ErrorBody, JangadaError } from '../../../base/errors.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import type { UnitChangeResponse } from '../../../node/api/response-schemas.ts'
import { noMachineCode } from '../environment.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import type { NodeClient } from '../node-client.ts'
import { printJson } from '../output.ts'
import type { WaitArguments } from './options.ts'
import type { CheckOutcome } from './outcomes.ts'
import type { UnitArgument } from '../units/unit-arguments.ts'
import { waitForUnits } from './wait-for-units.ts'
import { withNearestName } from '../units/unit-names.ts'

export interface ChangedUnits {
  readonly done: readonly UnitChangeResponse[]
  readonly failed: readonly { readonly name: string; readonly error: JangadaError }[]
}

/**
 * Changes all units with one request, so that the change is complete even if this command is killed. One bad file does
 * not block the rest. If there is only one unit, its error is thrown. `explain` may improve an error.
 */
export async function changeUnits(
  node: NodeClient,
  action: Parameters<NodeClient['changeUnits']>[1]['action'],
  units: Parameters<NodeClient['changeUnits']>[0]['units'],
  explain: (error: JangadaError, name: string) => JangadaError = (error) => error,
): Promise<ChangedUnits> {
  if (units.length === 0) return { done: [], failed: [] }
  const response = await node.changeUnits({ units }, { action })
  const failed = response.failed.map(({ name, error }) => ({
    name,
    error: explain(JangadaError.fromBody(error as ErrorBody), name),
  }))
  // One suggestion is enough, and each compares all names. The name in a submission may mean a file.
  const unknown = failed.find(({ error }) => error.code === 'JGD_UNIT_UNKNOWN')
  if (unknown !== undefined && action !== 'submit')
    unknown.error = await withNearestName(node, unknown.name, unknown.error)
  if (units.length === 1 && failed[0] !== undefined) throw failed[0].error
  return { done: response.units, failed }
}

/**
 * Submits unit files and requests `desired` for each unit. A template that is submitted together with its instances is
 * only stored, without a desired state.
 */
export async function submitUnits(
  node: NodeClient,
  units: readonly UnitArgument[],
  {
    desired,
    replace = false,
    ended,
  }: {
    desired?: UnitChangeResponse['desired']
    replace?: boolean | undefined
    /** These units are restarted unless they get a new file. */
    ended?: ReadonlySet<string>
  },
): Promise<ChangedUnits> {
  const changes = units.map(({ name, file }) => {
    const parsed = parseUnitName(name)
    const isTemplate = parsed.ok && parsed.name.kind === 'template'
    return {
      name,
      ...(file === undefined ? {} : { file }),
      ...(desired === undefined || (isTemplate && units.length > 1) ? {} : { desired }),
      ...(replace && { replace, replaceUpTo: desired ?? 'inactive' }),
      ...(ended?.has(name) === true && { restart: true }),
    }
  })
  const changed = await changeUnits(node, 'submit', changes, (error, name) => {
    const unit = units.find((each) => each.name === name)
    return error.code === 'JGD_UNIT_UNKNOWN' && unit ? withFileHint(error, unit) : error
  })
  return { ...changed, failed: withoutInstanceErrors(changed.failed) }
}

/** Drops the error of an instance whose template was refused: the template's error explains both. */
function withoutInstanceErrors(failed: ChangedUnits['failed']): ChangedUnits['failed'] {
  const names = new Set(failed.map(({ name }) => name))
  return failed.filter(({ name, error }) => {
    const parsed = parseUnitName(name)
    const template = parsed.ok ? parsed.name.templateName : undefined
    const isInstance = template !== undefined && template !== name
    return !(error.code === 'JGD_UNIT_UNKNOWN' && isInstance && names.has(template))
  })
}

/** Returns the error for an unknown unit, with the name of the file that the user may have meant. */
function withFileHint(
  { code, message }: JangadaError,
  { similarFile, localTemplate }: UnitArgument,
): JangadaError {
  if (localTemplate !== undefined) {
    return new JangadaError(code, `${message}, but the file ${localTemplate} exists here`, {
      hint: `write ./ before the name to use that file, or first run: jangada submit ${localTemplate}`,
    })
  }
  return similarFile === undefined
    ? new JangadaError(code, `${message}, and no such file exists here`, {
        hint: 'jangada unit files lists the units; names of unit files end in .service',
      })
    : new JangadaError(code, `${message}, and ${similarFile} is not a unit file`, {
        hint: 'names of unit files end in .service',
      })
}

export function printErrors({ stderr }: CommandEnvironment, { failed }: ChangedUnits): void {
  for (const { name, error } of failed) {
    stderr(`${name}: ${error.message} (${error.code})\n`)
    if (error.hint !== undefined) stderr(`next: ${error.hint}\n`)
  }
}

export const errorBodies = ({ failed }: ChangedUnits) =>
  failed.map(({ name, error }) => ({ name, error: error.toBody() }))

/** Waits for the changed units unless `--no-block` is given, prints the results, and sets the exit code. */
export async function finishChange(
  args: WaitArguments,
  node: NodeClient,
  changed: ChangedUnits,
  checkOutcome: CheckOutcome,
  nextCommand?: string,
): Promise<void> {
  const { environment, block, json, setExitCode } = args
  const awaited = block ? changed.done.filter(({ isTemplate }) => !isTemplate) : []
  if (!json) printRequested(args, changed)
  const result =
    awaited.length > 0
      ? await waitForUnits(args, node, { units: awaited, checkOutcome, nextCommand })
      : 'succeeded'
  if (json) {
    const { units } = await node.listUnits()
    const changedNames = new Set(changed.done.map(({ name }) => name))
    printJson(environment, {
      units: units.filter(({ name }) => changedNames.has(name)),
      failed: errorBodies(changed),
    })
  } else printErrors(environment, changed)
  if (result === 'failed' || changed.failed.length > 0) setExitCode(1)
  else if (result === 'noMachine') setExitCode(noMachineCode)
}

/** Prints a line for each unit that the command does not wait for. */
function printRequested({ environment, block }: WaitArguments, { done }: ChangedUnits): void {
  for (const { name, isTemplate, desired } of done) {
    if (isTemplate) environment.printLines(`Unit ${name} submitted\n`)
    else if (!block) environment.printLines(`Desired state of ${name} is now ${desired}\n`)
  }
}
