import { defineCommand, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { text, wholeNumber } from '../options.ts'
import { printJson } from '../output.ts'
import { valueOf, valueOptions, valuePositional, valueText } from './values.ts'
import type { CompareAndSwapKeyRequest } from '../generated/api.ts'

export const cas = defineCommand({
  command: 'cas <key> [value]',
  describe: 'Write a value only if the key has not changed',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    yargs
      .positional('key', { type: 'string', demandOption: true, describe: 'The key to write' })
      .positional('value', valuePositional)
      .options({
        ...valueOptions,
        expect: text('The value that the key must have'),
        absent: { type: 'boolean', describe: 'The key must not exist' },
        revision: wholeNumber('The modification revision that the key must have', 0),
        delete: { type: 'boolean', describe: 'Delete the key instead of writing a value' },
      })
      .example([
        ['$0 kv cas app/leader n1 --absent', 'Only the first writer succeeds'],
        ['$0 kv cas app/count 8 --expect 7', ''],
      ])
      .epilogue(
        'Compare-and-set. If the key is not as expected, the command prints its current value and exits ' +
          'with 1.',
      ),
  handler: async (args) => {
    const { environment, key, json, setExitCode } = args
    const body = requestBody({ ...args, value: valueOf(args) })
    const response = await openNode(args).compareAndSwapKey(body)
    if (json) printJson(environment, response)
    else if (response.succeeded) environment.printLines(`revision ${response.revision}\n`)
    else {
      const { item } = response
      const current =
        item === null ? 'does not exist' : `is ${valueText(item)} (revision ${item.modRevision})`
      environment.stderr(`jangada: not written: ${key} ${current}\n`)
    }
    if (!response.succeeded) setExitCode(1)
  },
})

interface CompareAndSet {
  readonly key: string
  readonly value: string | undefined
  readonly delete: boolean | undefined
  readonly expect: string | undefined
  readonly absent: boolean | undefined
  readonly revision: number | undefined
  readonly base64: boolean | undefined
  readonly lease: string | undefined
}

function requestBody(request: CompareAndSet): CompareAndSwapKeyRequest {
  const { key, value, expect, absent = false, revision, base64, lease } = request
  if ((value === undefined) !== (request.delete === true)) {
    throw usageError('give either a value or --delete')
  }
  const conditions = [expect !== undefined, absent, revision !== undefined]
  if (conditions.filter(Boolean).length !== 1) {
    throw usageError('give one condition: --expect VALUE, --absent or --revision N')
  }
  return {
    key,
    value: value ?? null,
    ...(revision === undefined ? { expected: expect ?? null } : { modRevision: revision }),
    ...(base64 && { encoding: 'base64', expectedEncoding: 'base64' }),
    ...(lease !== undefined && { lease }),
  }
}
