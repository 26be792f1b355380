import { absolutePathOf, defineCommand } from '../command.ts'
import { printResult } from '../output.ts'
import { stateDirectoryOption } from './machine-options.ts'

export const acceptHardware = defineCommand({
  command: 'accept-hardware',
  describe: "Keep the node's identity after its disk was moved to this machine",
  builder: (yargs) =>
    yargs
      .options({ 'state-dir': stateDirectoryOption })
      .example('$0 machine accept-hardware', '')
      .epilogue(
        'Use this after moving the disk of a node to this machine, or replacing the mainboard and the ' +
          'network cards. The old machine must stay off. If the disk is a copy, empty the state directory ' +
          'instead and join as a new machine.',
      ),
  handler: async (args) => {
    const { environment } = args
    const directory = absolutePathOf(args, 'state-dir') ?? environment.defaults.stateDirectory
    const machine = await environment.acceptHardware(directory)
    printResult(args, { machine }, `this hardware is now machine ${machine}\n`)
  },
})
