import type { KvPutResponse } from '../../../node/api/kv/response-schemas.ts'
import { defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { text } from '../options.ts'
import { printResult } from '../output.ts'
import { valueOf, valueOptions, valuePositional } from './values.ts'

export const put = defineCommand({
  command: 'set <key> [value]',
  describe: 'Write a value',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    yargs
      .positional('key', { type: 'string', demandOption: true, describe: 'The key to write' })
      .positional('value', valuePositional)
      .options({ ...valueOptions, file: text('Read the value from this file') })
      .example([
        ['$0 kv set app/db 10.0.0.7', ''],
        ['$0 kv set app/logo --file logo.png', 'A binary value'],
        ['$0 kv set app/leader n1 --lease 1f0c…', ''],
      ])
      .epilogue(
        'When the command returns, a majority of the voters has the value on disk. A value can be at most ' +
          '1 MiB. After JGD_OUTCOME_UNKNOWN, read the key to see whether the value was written.',
      ),
  handler: async (args) => {
    const { key, file, lease, base64 } = args
    const response = await write(args, { key, value: valueOf(args), file, lease, base64 })
    printResult(args, response, `revision ${response.revision}\n`)
  },
})

interface Write {
  readonly key: string
  readonly value: string | undefined
  readonly file: string | undefined
  readonly lease: string | undefined
  readonly base64: boolean | undefined
}

async function write(
  args: GlobalArguments,
  { key, value, file, lease, base64 }: Write,
): Promise<KvPutResponse> {
  if ((value === undefined) === (file === undefined)) {
    throw usageError('give either a value or --file', 'jangada kv set --help')
  }
  if (file !== undefined && base64 === true) {
    throw usageError('--base64 is only for a value on the command line', 'decode the file first')
  }
  const node = openNode(args)
  if (file !== undefined) {
    const { chunks } = await args.environment.openFile(file)
    return node.putKey(chunks, { key, lease })
  }
  return node.putKey(
    {
      value: value ?? '',
      ...(base64 && { encoding: 'base64' }),
      ...(lease !== undefined && { lease }),
    },
    { key },
  )
}
