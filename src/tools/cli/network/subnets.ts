import type { SubnetRow, SubnetsResponse } from '../../../node/api/operation-response-schemas.ts'
import { defineCommand, defineGroup, type GlobalArguments, parseSettings } from '../command.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, optionalWords, word, words } from '../options.ts'
import { type Column, type TableArguments, printList } from '../output.ts'

const settingNames = [
  'dhcp',
  'range',
  'router',
  'name-servers',
  'ntp-servers',
  'search-domain',
  'lease-time',
  'relay',
] as const

const valueOf = ({ settings }: SubnetRow, name: string): string =>
  settings.find((setting) => setting.name === name)?.value ?? ''

const columns: readonly Column<SubnetRow>[] = [
  { name: 'subnet', cell: ({ subnet }) => subnet },
  ...settingNames.map((name) => ({ name, cell: (row: SubnetRow) => valueOf(row, name) })),
  { name: 'nodes', cell: ({ nodes }) => nodes.join(',') },
  {
    name: 'set',
    isExtra: true,
    cell: ({ settings }) =>
      settings.flatMap(({ name, isDefault }) => (isDefault ? [] : [name])).join(','),
  },
]

const print = (
  args: TableArguments & Pick<GlobalArguments, 'json'>,
  response: SubnetsResponse,
  emptyMessage = 'no node serves DHCP, and no subnet has settings\nnext: jangada daemon --link LINK',
): void => {
  printList(args, response, columns, response.subnets, emptyMessage)
}

const ls = defineCommand({
  command: 'ls',
  describe: 'List the subnets and their effective settings',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .epilogue(
        'With --full, the column SET names the settings that an operator has set. ' +
          "All others have their defaults. By default, machines get the DHCP node's " +
          'own router and name servers, if they can reach them.',
      ),
  handler: async (args) => print(args, await openNode(args).listSubnets()),
})

const subnetPositional = word('An address and a prefix length, such as 10.77.0.0/24')

const change = (
  args: GlobalArguments,
  subnet: string,
  settings: Readonly<Record<string, string>>,
): Promise<SubnetsResponse> => openNode(args).changeSubnet({ subnet, settings })

const set = defineCommand({
  command: 'set <subnet> <settings..>',
  describe: 'Change DHCP settings of a subnet',
  builder: (yargs) =>
    yargs
      .positional('subnet', subnetPositional)
      .positional('settings', words(`NAME=VALUE; the names are ${settingNames.join(', ')}`))
      .options(tableOptions)
      .example([
        ['$0 boot subnet set 10.77.0.0/24 range=10.77.0.20-10.77.0.99', ''],
        ['$0 boot subnet set 10.77.0.0/24 name-servers=10.77.0.2,10.77.0.3', ''],
        ['$0 boot subnet set 10.77.0.0/24 router=none', ''],
        ['$0 boot subnet set 10.78.0.0/24 relay=10.78.0.1', ''],
      ])
      .epilogue('Machines get the new settings when they renew their lease or restart.'),
  handler: async (args) => {
    const settings = parseSettings(args.settings, 'lease-time=12h')
    const response = await change(args, args.subnet, settings)
    print(args, response)
    if (!args.json && response.subnets.some(({ nodes }) => nodes.length === 0)) {
      args.environment.stderr([
        `warning: no node serves ${args.subnet}, so its settings have no effect yet`,
        'next: compare it with the subnets of the boot nodes: jangada boot subnet ls',
      ])
    }
    const targets = response.subnets.flatMap(({ relayTargets }) => relayTargets)
    if (!args.json && targets.length > 0 && 'relay' in settings) {
      const next = `configure the router to forward DHCP requests to ${targets.join(' or ')}`
      args.environment.stderr([`next: ${next} ("ip helper-address")`])
    }
  },
})

const unset = defineCommand({
  command: 'unset <subnet> [settings..]',
  describe: 'Restore the defaults of a subnet',
  builder: (yargs) =>
    yargs
      .positional('subnet', subnetPositional)
      .positional('settings', optionalWords('The names of the settings; by default all'))
      .options(tableOptions)
      .example([
        ['$0 boot subnet unset 10.77.0.0/24 router', ''],
        ['$0 boot subnet unset 10.77.0.0/24', ''],
      ]),
  handler: async (args) => {
    const names: readonly string[] = args.settings.length === 0 ? settingNames : args.settings
    const defaults = Object.fromEntries(names.map((name) => [name, '']))
    print(args, await change(args, args.subnet, defaults), `${args.subnet} has no settings now`)
  },
})

export const subnets = defineGroup('subnet', 'Manage the DHCP settings of subnets', [
  ls,
  set,
  unset,
])
