import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { printResult } from '../output.ts'

export const del = defineCommand({
  command: 'rm <key>',
  describe: 'Delete keys',
  builder: (yargs) =>
    yargs
      .positional('key', { type: 'string', demandOption: true, describe: 'The key to delete' })
      .options({
        prefix: {
          type: 'boolean',
          describe: 'Delete all keys that begin with KEY; refused if there are more than 5,000',
        },
      })
      .example([
        ['$0 kv rm app/db', ''],
        ['$0 kv rm --prefix app/', ''],
      ])
      .epilogue('It is not an error if the key does not exist.'),
  handler: async (args) => {
    const { key, prefix } = args
    const response = await openNode(args).deleteKeys(prefix ? { prefix: key } : { key })
    printResult(args, response, `${response.deleted} deleted\n`)
  },
})
