import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { word } from '../options.ts'
import { printResult } from '../output.ts'

export const connect = defineCommand({
  command: 'connect <address>',
  describe: 'Reconnect this machine to a machine whose address has changed',
  builder: (yargs) =>
    yargs
      .positional('address', word('The new address of any other machine of the cluster'))
      .example('$0 machine connect 10.9.0.12', '')
      .epilogue(
        'Machines on the same LAN find each other without this command. Use it after machines have moved ' +
          'to other subnets, once on each machine. The key of the other machine is checked.',
      ),
  handler: async (args) => {
    const { address } = args
    const response = await openNode(args).connectToMachine({ address })
    printResult(args, response, `connected to machine ${response.machine} at ${address}\n`)
  },
})
