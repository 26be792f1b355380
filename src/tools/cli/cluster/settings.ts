import type { SettingsResponse } from '../../../node/api/operation-response-schemas.ts'
import { defineCommand, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, optionalWords } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'

type Row = SettingsResponse['settings'][number]

const columns: readonly Column<Row>[] = [
  { name: 'name', cell: ({ name }) => name },
  { name: 'value', cell: ({ value }) => value },
  { name: 'default', cell: ({ isDefault }) => (isDefault ? 'yes' : 'no') },
  { name: 'values', isExtra: true, cell: ({ values }) => values },
  { name: 'description', cell: ({ description }) => description },
]

export const settings = defineCommand({
  command: 'settings [changes..]',
  describe: 'Show or change the settings of the cluster',
  builder: (yargs) =>
    yargs
      .positional(
        'changes',
        optionalWords('NAME=VALUE changes a setting, NAME= restores its default'),
      )
      .options(tableOptions)
      .example([
        ['$0 settings', ''],
        ['$0 settings admission=approve', ''],
      ])
      .epilogue(
        'Changes apply to all machines immediately. "jangada quorum" sets the number of voters, and "jangada kv ' +
          'quota" the size of the store.',
      ),
  handler: async (args) => {
    const changes = args.changes.map((change: string): [string, string] => {
      const equals = change.indexOf('=')
      if (equals < 1) {
        throw usageError(`"${change}" is not a change`, 'use NAME=VALUE, see jangada settings')
      }
      return [change.slice(0, equals), change.slice(equals + 1)]
    })
    const node = openNode(args)
    const response =
      changes.length === 0
        ? await node.listSettings()
        : await node.changeSettings({
            settings: Object.fromEntries(changes),
          })
    if (args.json) printJson(args.environment, response)
    else printTable(args, columns, response.settings)
  },
})
