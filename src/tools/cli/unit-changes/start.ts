import { hasCompleted, hasFailed } from '../../../base/units/run.ts'
import { defineCommand, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import { resolvePatterns } from '../units/unit-names.ts'
import { canaryLines, chooseCanaries } from './canary.ts'
import { finishChange, submitUnits } from './change-units.ts'
import { placementWaitOptions, timeoutMsOf } from './options.ts'
import { launchOutcome } from './outcomes.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import { readUnitArguments, replaceOption, unitsOrFiles } from '../units/unit-arguments.ts'

/** The unit was launched and has failed or ended, and nothing will start it automatically. */
const needsManualStart = (row: UnitRow): boolean =>
  row.desired === 'launched' &&
  (row.machine !== null || row.ended === true) &&
  (hasFailed(row) || hasCompleted(row))

export const start = defineCommand({
  command: 'start <units..>',
  describe: 'Start units',
  builder: (yargs) =>
    yargs
      .positional('units', unitsOrFiles)
      .options({
        ...replaceOption,
        canary: wholeNumber('With --replace: update only this many instances of each template'),
        ...placementWaitOptions,
      })
      .example([
        ['$0 start web.service', ''],
        ['$0 start hello@{1..6}', 'Six instances of hello@.service'],
        ['$0 start ./hello@{1..6}.service', 'The template is a local file'],
      ])
      .epilogue(
        'Submits unit files, chooses a machine for each unit by its rules, and starts its container there. ' +
          'Units that have failed or ended are started again. The command waits until all units run, or ' +
          'says which unit does not run and why. If no machine can run a ' +
          'unit now, the exit code is 3, and the unit starts as soon as a machine can run it.',
      ),
  handler: async (args) => {
    const { environment, replace, canary } = args
    if (canary !== undefined && replace !== true) throw usageError('--canary needs --replace')
    const node = openNode(args, timeoutMsOf(args))
    const words = await resolvePatterns(node, environment, args.units)
    const named = await readUnitArguments(environment, words)
    const { units: rows } = await node.listUnits()
    const groups = canary === undefined ? [] : chooseCanaries(named, rows, canary)
    const skipped = new Set(groups.flatMap(({ others }) => others))
    const units = named.filter(({ name }) => !skipped.has(name))
    const ended = new Set(
      [...Map.groupBy(rows, ({ name }) => name)].flatMap(([name, own]) =>
        own.every(needsManualStart) ? name : [],
      ),
    )
    const changed = await submitUnits(node, units, { desired: 'launched', replace, ended })
    const restarted = changed.done.filter(
      ({ name, replaced, isGlobal }) => ended.has(name) && !replaced && !isGlobal,
    )
    if (!args.json) {
      environment.stderr(canaryLines(groups, changed))
      environment.stderr(restarted.map(({ name }) => `${name} had ended and is started again`))
    }
    await finishChange(args, node, changed, launchOutcome(changed.done))
  },
})
