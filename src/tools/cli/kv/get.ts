import { JangadaError } from '../../../base/errors.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { bytesOf, readOptions, readQuery, warnLocalRead, withStaleReadHint } from './values.ts'
import type { KvGetResponse } from '../../../node/api/kv/response-schemas.ts'

export const get = defineCommand({
  command: 'get <key>',
  describe: 'Print the value of a key',
  builder: (yargs) =>
    yargs
      .positional('key', { type: 'string', demandOption: true, describe: 'The key to read' })
      .options(readOptions)
      .example([
        ['$0 kv get app/db', ''],
        ['$0 kv get app/db --json', 'With revisions and lease'],
      ])
      .epilogue(
        'The value is printed byte for byte. Without --local, the read sees every acknowledged write. ' +
          'The exit code is 1 if the key does not exist.',
      ),
  handler: async (args) => {
    const { environment, key, json, setExitCode } = args
    const response = await openNode(args)
      .readKeys({ key, ...readQuery(args) })
      .catch((error: unknown) => {
        throw withStaleReadHint(error, args)
      })
    warnLocalRead(environment, response)
    const { item } = response as KvGetResponse
    if (json) printJson(environment, response)
    else if (item === null) {
      const hint = 'jangada kv ls'
      throw new JangadaError('JGD_NOT_FOUND', `the key ${key} does not exist`, { hint })
    } else {
      const bytes = bytesOf(item)
      await environment.stdoutBytes(bytes)
      if (environment.isOutputTty && bytes.at(-1) !== 10) environment.printLines('\n')
    }
    if (item === null) setExitCode(1)
  },
})
