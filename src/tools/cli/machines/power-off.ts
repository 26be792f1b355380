import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import { defineCommand, type GlobalArguments } from '../command.ts'
import { countText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { printJson, printResult } from '../output.ts'
import { labelOf } from './bmc.ts'
import { findMachine, remainingUnits, stuckMs } from './drain-machine.ts'
import { machinePositional } from './machine-positional.ts'

const pollMs = 500

export const off = defineCommand({
  command: 'off <machine>',
  describe: 'Move the units off a machine, and switch it off until it is needed',
  builder: (yargs) =>
    yargs
      .positional('machine', machinePositional)
      .options({
        force: {
          type: 'boolean',
          describe: 'Switch it off even if it might not wake again, or has volumes only in memory',
        },
        now: { type: 'boolean', describe: 'Cut the power by the BMC, without a drain or shutdown' },
        block: {
          type: 'boolean',
          default: true,
          describe: 'Wait until the machine is off; --no-block returns immediately',
        },
      })
      .example('$0 machine power off n4', '')
      .epilogue(
        'The cluster wakes the machine when unplaced units need it. To keep it off, drain it ' +
          'first. A lost machine without a BMC is only marked as off. After --now, a machine is lost, and is not woken. See "jangada docs power".',
      ),
  handler: async (args) => {
    const { environment, machine, force, block, json, setExitCode } = args
    const node = openNode(args)
    if (args.now) {
      const bmc = await node.commandBmc(machine, { command: 'off', force: force === true })
      return printResult(args, bmc, `${labelOf(bmc)} is off\n`)
    }
    const response = await node.powerOffMachine(machine, { ...(force && { force }) })
    const print = (line: string): void => {
      if (!json) environment.printLines(`${line}\n`)
    }
    const isOff =
      response.power.state === 'off' ||
      (block && (await waitUntilOff(args, node, response.machine, print)))
    if (isOff) print(`${response.name} is off`)
    else if (block) setExitCode(1)
    else print(`${response.name} is being switched off`)
    if (json) printJson(environment, { ...response, isOff })
  },
})

/** Resolves with false when the power-off was cancelled, or the user interrupts the wait. */
async function waitUntilOff(
  { environment }: GlobalArguments,
  node: NodeClient,
  id: string,
  print: (line: string) => void,
): Promise<boolean> {
  const { stderr, monotonicMs, sleep, signal } = environment
  let last = { text: '', atMs: 0, isExplained: false }
  for (;;) {
    const machine = await findMachine(node, id)
    const { name, status, power, unitsToMove } = machine
    if (status === 'off') return true
    if (power === undefined) {
      const outcome = status === 'lost' ? 'was lost before its shutdown' : 'is on'
      stderr([
        `${name} ${outcome}`,
        `next: jangada events --machine ${shellSafeMachineName(machine)}`,
      ])
      return false
    }
    const isMoving = power.state === 'draining' && unitsToMove > 0
    const text = `${name}: ${isMoving ? `${countText(unitsToMove, 'unit')} to move` : 'shutting down'}`
    if (text !== last.text) {
      print(text)
      last = { text, atMs: monotonicMs(), isExplained: false }
    } else if (isMoving && !last.isExplained && monotonicMs() - last.atMs >= stuckMs) {
      last.isExplained = true
      for (const line of await remainingUnits(node, id)) print(`  ${line}`)
      print('waiting for these units. Ctrl-C stops waiting; the power-off continues')
    }
    if (signal.aborted) {
      const cancel = `jangada machine power on ${shellSafeMachineName(machine)}`
      stderr(['interrupted; the power-off continues', `next: to cancel it: ${cancel}`])
      return false
    }
    await sleep(pollMs)
  }
}
