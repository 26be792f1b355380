import type { KvItem, KvListResponse } from '../../../node/api/kv/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { tableOptions, wholeNumber } from '../options.ts'
import { type Column, printList } from '../output.ts'
import {
  type ReadArguments,
  readOptions,
  readQuery,
  valueText,
  warnLocalRead,
  withStaleReadHint,
} from './values.ts'
import { fromLatin1, toHex } from '../../../base/encoding/bytes.ts'
import { keyOfText } from '../../../base/encoding/key-text.ts'

/** The maximum number of keys that a node returns in one response. */
const pageSize = 1000

const columns: readonly Column<KvItem>[] = [
  { name: 'key', cell: ({ key }) => key },
  { name: 'version', cell: ({ version }) => String(version) },
  { name: 'revision', cell: ({ modRevision }) => String(modRevision) },
  { name: 'created', isExtra: true, cell: ({ createRevision }) => String(createRevision) },
  { name: 'lease', isExtra: true, cell: ({ lease }) => lease ?? '' },
  { name: 'value', isExtra: true, cell: valueText },
]

export const ls = defineCommand({
  command: 'ls [prefix]',
  describe: 'List keys',
  builder: (yargs) =>
    yargs
      .positional('prefix', {
        type: 'string',
        default: '',
        describe: 'List only keys that begin with this',
      })
      .options({
        ...tableOptions,
        ...readOptions,
        limit: wholeNumber('List at most this many keys'),
      })
      .example([
        ['$0 kv ls app/', ''],
        ['$0 kv ls --fields=key,value --no-legend', ''],
      ])
      .epilogue(
        'All keys are read at one revision. --full also shows the values. System keys are listed only if ' +
          'the prefix begins with /jangada/, and need a token with the scope admin.',
      ),
  handler: async (args) => {
    const { environment, full, fields, json } = args
    const withValues = full || json || fields?.includes('value') === true
    const response = await readPages(openNode(args), args, withValues).catch((error: unknown) => {
      throw withStaleReadHint(error, args)
    })
    warnLocalRead(environment, response)
    printList(args, response, columns, response.items)
  },
})

/** Reads the keys page by page, all at the revision of the first page. */
async function readPages(
  node: NodeClient,
  args: ReadArguments & { readonly prefix: string; readonly limit: number | undefined },
  withValues: boolean,
): Promise<KvListResponse> {
  const { prefix, limit = Infinity } = args
  const items: KvItem[] = []
  let query = {
    prefix,
    ...readQuery(args),
    keysOnly: !withValues,
    afterEncoding: 'hex' as const,
  }
  for (;;) {
    const last = items.at(-1)
    const after = last && toHex(fromLatin1(keyOfText(last.key)))
    const pageLimit = Math.min(pageSize, limit - items.length)
    const page = (await node.readKeys({ ...query, after, limit: pageLimit })) as KvListResponse
    items.push(...page.items)
    const isLast = !page.more || page.items.length === 0 || items.length >= limit
    if (isLast) return { ...page, items }
    query = { ...query, revision: page.revision }
  }
}
