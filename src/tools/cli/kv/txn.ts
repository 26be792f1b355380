import { utf8 } from '../../../base/encoding/bytes.ts'
import type { KvTxnResponse } from '../../../node/api/kv/response-schemas.ts'
import { readPiped } from '../cluster/prompt.ts'
import { defineCommand, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { printResult } from '../output.ts'
import { valueText } from './values.ts'
import type { RunTransactionRequest } from '../generated/api.ts'
import { readTextFile } from '../text-file.ts'

/** Limits only how much input the command reads. The node's own limit for a transaction is far lower. */
const inputBytesMax = 8 * 2 ** 20

export const txn = defineCommand({
  command: 'txn <file>',
  describe: 'Run a transaction',
  builder: (yargs) =>
    yargs
      .positional('file', {
        type: 'string',
        demandOption: true,
        describe: 'A JSON file with the transaction; - is standard input',
      })
      .example('$0 kv txn move.json', '')
      .epilogue(
        'If all comparisons are true, the operations of "then" run, otherwise those of "else", all at one ' +
          'revision. The exit code is 1 if a comparison is false.\n\n' +
          '  {"compare": [{"key": "a", "target": "value", "is": "=", "to": "1"}],\n' +
          '   "then": [{"op": "put", "key": "a", "value": "2"},\n' +
          '            {"op": "delete", "prefix": "tmp/"}],\n' +
          '   "else": [{"op": "get", "key": "a"}]}\n\n' +
          'Targets: value, version, createRevision, modRevision. A key that does not exist has version 0 ' +
          'and the value null. A transaction has at most 512 operations and 1.5 MiB.',
      ),
  handler: async (args) => {
    const { environment, file, setExitCode } = args
    const text = await (file === '-'
      ? readPiped(environment, inputBytesMax)
      : readTextFile(environment, file))
    if (text === undefined) throw usageError(`the file ${file} does not exist`)
    if (utf8(text).length >= inputBytesMax) throw usageError('the transaction has more than 8 MiB')
    const response = await openNode(args).runTransaction(parseJson(file, text))
    printResult(args, response, resultLines(response))
    if (!response.succeeded) setExitCode(1)
  },
})

/** Checks only that the text is a JSON object. The node validates the transaction. */
function parseJson(file: string, text: string): RunTransactionRequest {
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (error) {
    throw usageError(`${file} is not valid JSON: ${String(error)}`)
  }
  if (typeof value === 'object' && value !== null) return value
  throw usageError(`${file} does not contain a JSON object`, 'jangada kv txn --help')
}

function resultLines({ succeeded, revision, results }: KvTxnResponse): string[] {
  const lines = results.flatMap((result) => {
    switch (result.op) {
      case 'put':
        return ['put']
      case 'delete':
        return [`deleted ${result.deleted}`]
      default:
        return result.items.map((item) => `${item.key} = ${valueText(item)}`)
    }
  })
  const outcome = succeeded ? 'all comparisons are true' : 'a comparison is false'
  return [`${outcome}; revision ${revision}`, ...lines]
}
