import { defineCommand, usageError } from '../command.ts'
import { metadataText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { words } from '../options.ts'
import { printResult } from '../output.ts'
import { machinePositional } from './machine-positional.ts'

export const metadata = defineCommand({
  command: 'label <machine> <labels..>',
  describe: 'Set or remove the labels of a machine',
  builder: (yargs) =>
    yargs
      .positional('machine', machinePositional)
      .positional('labels', words('KEY=VALUE sets a label, KEY= removes it'))
      .example('$0 machine label n2 disk=ssd zone=', '')
      .epilogue(
        'Units select machines by their labels with MachineMetadata=. Units that may no longer ' +
          'run on the machine move to others. Only this command sets labels that begin with ' +
          '"restricted.": a machine cannot give them to itself. For these labels, identify the ' +
          'machine by its ID, because a machine can choose its own name.',
      ),
  handler: async (args) => {
    const { machine, labels } = args
    const changes = labels.map((label): [string, string | null] => {
      const equals = label.indexOf('=')
      if (equals < 1) throw usageError(`"${label}" is not a label`, 'use KEY=VALUE')
      const value = label.slice(equals + 1)
      return [label.slice(0, equals), value === '' ? null : value]
    })
    const response = await openNode(args).changeMachineLabels(machine, {
      metadata: Object.fromEntries(changes),
    })
    printResult(
      args,
      response,
      `${response.name}: ${metadataText(response.metadata) || 'no labels'}\n`,
    )
  },
})
