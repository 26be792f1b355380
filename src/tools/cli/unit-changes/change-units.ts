/** Requests unit changes, and prints the results. */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import type { UnitChangeResponse } from '../../../node/api/response-schemas.ts'
import { noMachineCode } from '../environment.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import type { NodeClient } from '../node-client.ts'
import { printJson } from '../output.ts'
import { MonitoredUpdates } from './monitored-updates.ts'
import type { WaitArguments } from './options.ts'
import type { CheckOutcome } from './outcomes.ts'
import type { UnitArgument } from '../units/unit-arguments.ts'
import { UnplacedUnitWatch } from './unplaced-units.ts'
import { waitForUnits } from './wait-for-units.ts'

/**
 * The maximum number of global units that `reportUnplacedGlobals` checks. Each one costs a request that examines the
 * whole cluster.
 */
const globalUnitsMax = 20

export interface ChangedUnits {
  readonly done: readonly UnitChangeResponse[]
  readonly failed: readonly { readonly name: string; readonly error: JangadaError }[]
  /** The units in `done` that get a new container with the same file. */
  readonly restarted?: ReadonlySet<string>
}

/**
 * Changes each unit, and continues after an error, so that one bad file does not block the rest. If there is
 * only one unit, its error is thrown.
 */
export async function changeEach<T extends { readonly name: string }>(
  units: readonly T[],
  change: (unit: T) => Promise<UnitChangeResponse>,
): Promise<ChangedUnits> {
  const done: UnitChangeResponse[] = []
  const failed: { name: string; error: JangadaError }[] = []
  for (const unit of units) {
    try {
      done.push(await change(unit))
    } catch (error) {
      if (!isJangadaError(error) || error.code === 'JGD_UNREACHABLE') throw error
      if (units.length === 1) throw error
      failed.push({ name: unit.name, error })
    }
  }
  return { done, failed }
}

export const requestState = (
  node: NodeClient,
  name: string,
  desired: UnitChangeResponse['desired'],
): Promise<UnitChangeResponse> => node.setUnitState(name, { desired })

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
  }: { desired?: UnitChangeResponse['desired']; replace?: boolean | undefined },
): Promise<ChangedUnits> {
  const isOnlyUnit = units.length === 1
  const refusedTemplates = new Set<string | undefined>()
  const changed = await changeEach(units, async (unit) => {
    const { name, file } = unit
    const parsed = parseUnitName(name)
    const isTemplate = parsed.ok && parsed.name.kind === 'template'
    // If the new template was refused, do not replace its instances: they would get the stored template's file, which
    // may be left over from a canary update.
    const hasRefusedFile =
      file === undefined && parsed.ok && refusedTemplates.has(parsed.name.templateName)
    const replaces = replace && !hasRefusedFile
    try {
      return await node.submitUnit(name, {
        ...(file === undefined ? {} : { file }),
        ...(desired === undefined || (isTemplate && !isOnlyUnit) ? {} : { desired }),
        ...(replaces ? { replace, replaceUpTo: desired ?? 'inactive' } : {}),
      })
    } catch (error) {
      if (isTemplate) refusedTemplates.add(name)
      throw isJangadaError(error, 'JGD_UNIT_UNKNOWN') ? withFileHint(error, unit) : error
    }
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
        hint: 'jangada unit-files lists the units; names of unit files end in .service',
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
  // Global units and templates have no single machine to wait for.
  const names = changed.done
    .filter(({ isTemplate, isGlobal }) => !isTemplate && !isGlobal)
    .map(({ name }) => name)
  if (!json) {
    printRequested(args, changed)
    if (block) await reportUnplacedGlobals(environment, node, changed)
  }
  const updates = new MonitoredUpdates(
    node,
    changed.done.filter(({ name, replaced }) => replaced || changed.restarted?.has(name)),
  )
  const result =
    block && names.length > 0
      ? await waitForUnits(args, node, {
          names,
          checkOutcome: updates.checkOutcome(checkOutcome),
          beforeEachPoll: () => updates.refresh(),
          nextCommand,
        })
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
  for (const { name, isTemplate, isGlobal, desired } of done) {
    if (isTemplate) environment.printLines(`Unit ${name} submitted\n`)
    else if (isGlobal)
      environment.printLines(`Desired state of global unit ${name} is now ${desired}\n`)
    else if (!block) environment.printLines(`Desired state of ${name} is now ${desired}\n`)
  }
}

/**
 * Reports global units that fit no machine. The command does not wait for global units, so the user would otherwise
 * assume that they run.
 */
async function reportUnplacedGlobals(
  environment: CommandEnvironment,
  node: NodeClient,
  { done }: ChangedUnits,
): Promise<void> {
  const reporter = new UnplacedUnitWatch(environment, node)
  for (const { name, isGlobal, isTemplate, desired } of done.slice(0, globalUnitsMax)) {
    if (isGlobal && !isTemplate && desired !== 'inactive') await reporter.reportGlobalUnit(name)
  }
}
