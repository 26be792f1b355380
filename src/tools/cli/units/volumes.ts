import type { VolumeRow } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { agoText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, text } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'

const columns = (nowMs: number): readonly Column<VolumeRow>[] => [
  { name: 'volume', cell: ({ name }) => name },
  { name: 'machine', cell: ({ machine, machineName }) => machineName ?? machine },
  { name: 'status', cell: ({ status }) => status },
  { name: 'driver', cell: ({ driver }) => driver },
  { name: 'units', cell: ({ units }) => units.join(' ') },
  { name: 'since', cell: ({ sinceMs }) => agoText(sinceMs, nowMs) },
]

const forget = defineCommand({
  command: 'forget <volume>',
  describe: 'Forget a volume, so that its units may run elsewhere',
  builder: (yargs) =>
    yargs
      .positional('volume', {
        type: 'string',
        demandOption: true,
        describe: 'Name of the volume',
      })
      .options({ machine: text('Id or name of its machine, if several machines have it') })
      .example('$0 volume forget data', '')
      .epilogue(
        'Use this if a volume is missing, or if its machine does not come back. Units that use the volume may then ' +
          'start with an empty one, on any machine. The data is not deleted, but ten seconds later Docker lets you ' +
          'remove or prune it.',
      ),
  handler: async (args) => {
    const { environment, volume, machine, json } = args
    const response = await openNode(args).forgetVolume(volume, { machine })
    if (json) printJson(environment, response)
    else environment.printLines(`Volume ${volume} forgotten\n`)
  },
})

const ls = defineCommand({
  command: 'ls',
  describe: 'List named volumes and their machines',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .epilogue(
        'A unit that uses a volume runs only on the machine that has the volume. While that machine is ' +
          'lost, the unit waits. UNIT:paths stands for the writable host paths of a unit. Network volumes (NFS) belong to no machine and are not listed.',
      ),
  handler: async (args) => {
    const response = await openNode(args).listVolumes()
    if (args.json) printJson(args.environment, response)
    else printTable(args, columns(args.environment.wallMs()), response.volumes, 'no named volumes')
  },
})

export const volume = defineGroup('volume', 'List and forget named volumes', [ls, forget])
