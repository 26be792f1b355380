import { isJangadaError } from '../../../base/errors.ts'
import type { VersionResponse } from '../../../node/api/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { printJson } from '../output.ts'

export const version = defineCommand({
  command: 'version',
  describe: 'Show the versions of this program and of the node',
  builder: (yargs) =>
    yargs.epilogue('"jangada --version" prints only the version of this program.'),
  handler: async (args) => {
    const { environment, json } = args
    let node: VersionResponse | null = null
    try {
      node = await openNode(args).getVersion()
    } catch (error) {
      if (!isJangadaError(error, 'JGD_UNREACHABLE')) throw error
    }
    if (json) printJson(environment, { client: environment.version, node })
    else {
      environment.printLines(`client ${environment.version}\n`)
      environment.printLines(
        node === null ? 'node   does not answer\n' : `node   ${node.version}\n`,
      )
    }
  },
})
