import { JangadaError } from '../../../base/errors.ts'
import { defineCommand } from '../command.ts'
import { noMachineCode } from '../environment.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { resolveUnits, unitsPositional } from '../units/unit-names.ts'
import { placementWaitOptions, type WaitArguments } from './options.ts'
import { launchOutcome } from './outcomes.ts'
import { stopAndLaunch } from './restart-units.ts'
import { waitForUnits, type WaitResult } from './wait-for-units.ts'

export const restart = defineCommand({
  command: 'restart <units..>',
  describe: 'Restart units, one after the other',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options({
        ...placementWaitOptions,
        block: {
          type: 'boolean',
          default: true,
          describe: 'Wait until each unit runs again; --no-block waits only until it has stopped',
        },
      })
      .example([
        ['$0 restart web', ''],
        ["$0 restart 'hello@*'", 'All instances'],
      ])
      .epilogue(
        'Each unit restarts on its machine. If a unit fails to come back, the ' +
          'remaining units are not restarted. Only launched units can be restarted.',
      ),
  handler: async (args) => {
    const { environment, json, setExitCode } = args
    const node = openNode(args)
    const names = await resolveUnits(node, args.units)
    for (const name of names) await requireRestartable(node, name)
    for (const [at, name] of names.entries()) {
      const result = await restartUnit(args, node, name)
      const hasSucceeded = result === 'succeeded'
      if (hasSucceeded && !environment.signal.aborted) continue
      const remaining = names.slice(at + 1)
      if (result === 'noMachine') setExitCode(noMachineCode)
      else if (!hasSucceeded || remaining.length > 0) setExitCode(1)
      if (hasSucceeded && remaining.length > 0) {
        environment.stderr(`interrupted; not restarted: ${remaining.join(', ')}\n`)
      }
      break
    }
    if (json && !environment.signal.aborted) {
      const { units } = await node.listUnits()
      const restarted = units.filter(({ name }) => names.includes(name))
      printJson(environment, { units: restarted, failed: [] })
    }
  },
})

/** Checks a unit. All units are checked before the first one restarts. Throws a `JangadaError`. */
async function requireRestartable(node: NodeClient, name: string): Promise<void> {
  const { desired, isGlobal, isTemplate } = await node.getUnit(name)
  if (isTemplate) {
    throw new JangadaError('JGD_UNIT_IS_TEMPLATE', `${name} is a template, which does not run`, {
      hint: `restart its instances: jangada restart '${name.replace('@.service', '@*')}'`,
    })
  }
  if (isGlobal) {
    throw new JangadaError(
      'JGD_CONFLICT',
      `${name} is global, and a restart would stop it on all machines at the same time`,
      { hint: `if that is acceptable: jangada stop ${name}, then jangada start ${name}` },
    )
  }
  if (desired !== 'launched') {
    throw new JangadaError('JGD_CONFLICT', `${name} is ${desired} and cannot be restarted`, {
      hint: `jangada start ${name}`,
    })
  }
}

/** Resolves with `failed` when the unit did not stop or does not run again. */
async function restartUnit(
  args: WaitArguments,
  node: NodeClient,
  name: string,
): Promise<WaitResult> {
  const { environment, block, json } = args
  const { hasStopped, output } = await stopAndLaunch(args, node, name)
  if (!hasStopped) {
    environment.printLines(output)
    return 'failed'
  }
  if (block) return waitForUnits(args, node, { names: [name], checkOutcome: launchOutcome })
  if (!json) environment.printLines(`Desired state of ${name} is now launched\n`)
  return 'succeeded'
}
