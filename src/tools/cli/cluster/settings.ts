import type { SettingsResponse } from '../../../node/api/operation-response-schemas.ts'
import { defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, words } from '../options.ts'
import { type Column, type TableArguments, printList } from '../output.ts'

type Row = SettingsResponse['settings'][number]

const columns: readonly Column<Row>[] = [
  { name: 'name', cell: ({ name }) => name },
  { name: 'value', cell: ({ value }) => value },
  { name: 'default', cell: ({ isDefault }) => (isDefault ? 'yes' : 'no') },
  { name: 'values', isExtra: true, cell: ({ values }) => values },
  { name: 'description', cell: ({ description }) => description },
]

function print(args: GlobalArguments & TableArguments, response: SettingsResponse): void {
  printList(args, response, columns, response.settings)
}

export const settings = defineCommand({
  command: 'settings',
  describe: 'List the settings of the cluster',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => print(args, await openNode(args).listSettings()),
})

export const set = defineCommand({
  command: 'set <changes..>',
  describe: 'Change settings of the cluster',
  builder: (yargs) =>
    yargs
      .positional('changes', words('NAME=VALUE changes a setting, NAME= restores its default'))
      .options(tableOptions)
      .example('$0 cluster set admission=approve', '')
      .epilogue(
        'Changes apply to all machines immediately. "jangada cluster quorum" sets the number of voters, and ' +
          '"jangada kv quota" the size of the store.',
      ),
  handler: async (args) => {
    const changes = args.changes.map((change: string): [string, string] => {
      const equals = change.indexOf('=')
      if (equals < 1) {
        throw usageError(
          `"${change}" is not a change`,
          'use NAME=VALUE, see jangada cluster settings',
        )
      }
      return [change.slice(0, equals), change.slice(equals + 1)]
    })
    print(args, await openNode(args).changeSettings({ settings: Object.fromEntries(changes) }))
  },
})
