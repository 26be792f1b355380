import { type ErrorBody, isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { KvChange, KvEvent, KvProgress } from '../../../node/api/kv/response-schemas.ts'
import { defineCommand, type GlobalArguments } from '../command.ts'
import { openNode, type QueryOf } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import type { CommandOutput } from '../output-filter.ts'
import { readEvents } from './server-sent-events.ts'
import { valueText } from './values.ts'

const retryMs = 500

export const watch = defineCommand({
  command: 'watch <key>',
  describe: 'Print changes of keys as they happen',
  builder: (yargs) =>
    yargs
      .positional('key', { type: 'string', demandOption: true, describe: 'The key to watch' })
      .options({
        prefix: {
          type: 'boolean',
          describe: 'Watch all keys that begin with KEY; "" watches all keys',
        },
        revision: wholeNumber('Start at this revision instead of the next change'),
      })
      .example([
        ['$0 kv watch --prefix app/', ''],
        ['$0 kv watch app/db --json', 'One JSON object per line'],
      ])
      .epilogue(
        'Each change is a line "REVISION put KEY VALUE" or "REVISION delete KEY". Ctrl-C ends the watch. If ' +
          'the node stops, the watch continues as soon as a node answers at the same address, without gaps ' +
          'or duplicates. After an interruption of more than about ten minutes, the watch ends with ' +
          'JGD_COMPACTED, because the history is gone.',
      ),
  handler: async (args) => {
    const { environment, key, prefix } = args
    const range = prefix ? { prefix: key } : { key }
    environment.whenOutputCloses('exit')
    let { revision } = args
    let hasAnswered = false
    let isDisconnected = false
    while (!environment.signal.aborted) {
      try {
        for await (const printedRevision of printChanges(args, { ...range, revision })) {
          revision = printedRevision + 1
          hasAnswered = true
          isDisconnected = false
        }
      } catch (error) {
        if (environment.signal.aborted) return
        // Retry an unreachable node only if it has responded before. Otherwise the address may be wrong.
        const canContinue = hasAnswered && isJangadaError(error, 'JGD_UNREACHABLE')
        if (!canContinue && !isTemporary(error)) throw error
        if (!isDisconnected) environment.stderr('jangada: the node does not answer; retrying\n')
        isDisconnected = true
      }
      if (!environment.signal.aborted) await environment.sleep(retryMs)
    }
  },
})

/** Whether a retry may succeed. */
const isTemporary = (error: unknown): boolean =>
  isJangadaError(error, 'JGD_NO_QUORUM') || isJangadaError(error, 'JGD_SHUTTING_DOWN')

/** Prints the changes. After each event, yields the revision up to which all changes have been printed. */
async function* printChanges(
  args: GlobalArguments,
  query: QueryOf<'watchKeys'>,
): AsyncGenerator<number> {
  const chunks = await openNode(args).watchKeys(query)
  for await (const { event, data } of readEvents(chunks)) {
    const value: unknown = JSON.parse(data)
    if (event === 'error') throw JangadaError.fromBody(value as ErrorBody)
    if (event === 'change') print(value as KvChange, args.json === true, args.environment)
    yield (value as KvProgress).revision
  }
}

function print({ revision, events }: KvChange, json: boolean, { printLines }: CommandOutput): void {
  const line = (event: KvEvent): string => {
    if (json) return JSON.stringify({ revision, ...event })
    if (event.kind === 'delete') return `${revision} delete ${event.key}`
    return `${revision} put ${event.item.key} ${valueText(event.item)}`
  }
  printLines(events.map(line))
}
