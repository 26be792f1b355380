import { JangadaError } from '../../../base/errors.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { resolveUnits, unitsPositional } from '../units/unit-names.ts'
import { finishChange } from './change-units.ts'
import { placementWaitOptions } from './options.ts'
import { launchOutcome } from './outcomes.ts'

export const restart = defineCommand({
  command: 'restart <units..>',
  describe: 'Restart units, one after the other',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options(placementWaitOptions)
      .example([
        ['$0 restart web', ''],
        ["$0 restart 'hello@*'", 'All instances'],
      ])
      .epilogue(
        'Each unit gets a new container on its machine. The instances of a template take turns, as in an update, even ' +
          'if this command is interrupted. If a unit fails to come back, the remaining units are not restarted.',
      ),
  handler: async (args) => {
    const { environment } = args
    const node = openNode(args)
    const names = await resolveUnits(node, args.units)
    const services = [...Map.groupBy(names, serviceOf).values()]
    if (services.length > 1) requireLaunched((await node.listUnits()).units, names)
    for (const [at, units] of services.entries()) {
      const { units: done } = await node.restartUnits({ units })
      const isLast = at === services.length - 1
      let code = 0
      const json = args.json === true && isLast
      const changed = { done, failed: [], restarted: new Set(units) }
      const reportRest = (): void => {
        const rest = services.slice(at + 1).flat()
        if (!isLast) environment.stderr(`not restarted: ${rest.join(', ')}\n`)
      }
      const waitArgs = { ...args, json, setExitCode: (each: number) => (code = each) }
      // Ctrl-C also aborts the requests.
      await finishChange(waitArgs, node, changed, launchOutcome).catch((error: unknown) => {
        reportRest()
        throw error
      })
      if (code === 0 && (isLast || !environment.signal.aborted)) continue
      reportRest()
      return args.setExitCode(code || 1)
    }
  },
})

/** Checks all units before the first one restarts. Throws JGD_CONFLICT. */
function requireLaunched(
  rows: readonly { name: string; desired: string }[],
  names: readonly string[],
): void {
  const other = names.find(
    (name) => !rows.some((row) => row.name === name && row.desired === 'launched'),
  )
  if (other === undefined) return
  throw new JangadaError('JGD_CONFLICT', `${other} is not launched and cannot be restarted`, {
    hint: `jangada start ${other}`,
  })
}
