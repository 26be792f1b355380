import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { duration } from '../options.ts'
import { printJson, printResult } from '../output.ts'
import { findMachine, requestDrain, waitForDrain } from './drain-machine.ts'
import { drainVolumeOptions } from './drain-volumes.ts'
import { machinePositional } from './machine-positional.ts'

export const drain = defineCommand({
  command: 'drain <machine>',
  describe: 'Move all units and volumes off a machine',
  builder: (yargs) =>
    yargs
      .positional('machine', machinePositional)
      .options({
        deadline: duration('Stop the remaining units after this time, such as 30s or 10m'),
        ...drainVolumeOptions,
        block: {
          type: 'boolean',
          default: true,
          describe: 'Wait until the units have moved; --no-block returns immediately',
        },
      })
      .example([
        ['$0 machine drain n2', ''],
        ['$0 machine drain n2 --deadline 10m', ''],
      ])
      .epilogue(
        'Each unit stops only when its replacement runs on another machine. Units that fit no other ' +
          'machine stay until the deadline, and so do unfinished job instances. Global units always stay. ' +
          'Volumes move one after the other, and their units stop for that. ' +
          'The machine gets no new units, even after a reboot, until "jangada machine undrain". ' +
          'Its alerts are silenced for an hour, and for another hour when it is switched off.',
      ),
  handler: async (args) => {
    const { environment, machine, block, json, setExitCode } = args
    const node = openNode(args)
    const begun = await requestDrain(args, machine)
    const { id, name } = begun
    const hasSucceeded = !block || (await waitForDrain(args, begun))
    if (json) printJson(environment, await findMachine(node, id))
    else if (!block) environment.printLines(`${name} is draining\n`)
    if (!hasSucceeded) setExitCode(1)
  },
})

export const undrain = defineCommand({
  command: 'undrain <machine>',
  describe: 'Make a drained machine schedulable again',
  builder: (yargs) =>
    yargs
      .positional('machine', machinePositional)
      .example('$0 machine undrain n2', '')
      .epilogue('Units that have moved stay on their new machines.'),
  handler: async (args) => {
    const response = await openNode(args).undrainMachine(args.machine)
    printResult(args, response, `${response.name} accepts units again\n`)
  },
})
