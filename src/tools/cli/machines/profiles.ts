import type {
  MachineProfileResponse,
  ProfileRow,
  ProfilesResponse,
} from '../../../node/api/operation-response-schemas.ts'
import {
  defineCommand,
  defineGroup,
  type GlobalArguments,
  parseSettings,
  usageError,
} from '../command.ts'
import { openNode } from '../node-client.ts'
import { completes, tableOptions, text, optionalWords, word } from '../options.ts'
import {
  type Column,
  formatColumns,
  printResult,
  type TableArguments,
  printList,
} from '../output.ts'
import { readTextFile } from '../text-file.ts'

const settingsText = ({ settings }: ProfileRow, isMatch: boolean): string =>
  settings
    .filter((setting) => setting.isMatch === isMatch)
    .map(({ name, value }) => `${name}=${value.includes(' ') ? `"${value}"` : value}`)
    .join(' ')

const columns: readonly Column<ProfileRow>[] = [
  { name: 'profile', cell: ({ name }) => name },
  {
    name: 'machines',
    cell: (row) => (row.name === 'default' ? 'all others' : settingsText(row, true)),
  },
  { name: 'settings', cell: (row) => settingsText(row, false) },
]

const print = (
  args: TableArguments & Pick<GlobalArguments, 'json'>,
  response: ProfilesResponse,
): void => {
  const emptyMessage = 'no profiles: all machines boot in the same way'
  printList(args, response, columns, response.profiles, emptyMessage)
}

const ls = defineCommand({
  command: 'ls',
  describe: 'List the profiles',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => print(args, await openNode(args).listProfiles()),
})

const profilePositional = word(
  'Name of the profile. "default" is for all machines that no other profile selects',
)

const change = (
  args: GlobalArguments,
  name: string,
  settings: Readonly<Record<string, string>>,
  cloudConfig?: string,
): Promise<ProfilesResponse> =>
  openNode(args).changeProfile({
    name,
    settings,
    ...(cloudConfig !== undefined && { cloudConfig }),
  })

const set = defineCommand({
  command: 'set <profile> [settings..]',
  describe: 'Create or change a profile',
  builder: (yargs) =>
    yargs
      .positional('profile', profilePositional)
      .positional(
        'settings',
        optionalWords('NAME=VALUE; "jangada docs boot-profiles" lists the names'),
      )
      .options({
        ...tableOptions,
        'cloud-config': {
          ...text('File with users, files and commands for the machines'),
          ...completes('files'),
        },
      })
      .example([
        ['$0 boot profile set default console=ttyS1,115200', ''],
        ['$0 boot profile set gpu match-labels=gpu=yes kernel-arguments=quiet', ''],
        ['$0 boot profile set nas match-mac=52:54:00:12:34:56 image=none', ''],
        ['$0 boot profile set default --cloud-config site.yaml', ''],
      ])
      .epilogue('Machines use a changed profile when they boot over the network again.'),
  handler: async (args) => {
    const settings = parseSettings(args.settings, 'console=ttyS1')
    const file = args['cloud-config']
    const cloudConfig = file === undefined ? undefined : await readTextFile(args.environment, file)
    if (file !== undefined && cloudConfig === undefined)
      throw usageError(`there is no file ${file}`)
    if (args.settings.length === 0 && cloudConfig === undefined) {
      throw usageError('nothing to change', 'use NAME=VALUE, or use --cloud-config')
    }
    print(args, await change(args, args.profile, settings, cloudConfig))
  },
})

const unset = defineCommand({
  command: 'unset <profile> [settings..]',
  describe: 'Remove settings of a profile, or the whole profile',
  builder: (yargs) =>
    yargs
      .positional('profile', profilePositional)
      .positional('settings', optionalWords('The names of the settings; by default all'))
      .options(tableOptions)
      .example([
        ['$0 boot profile unset gpu kernel-arguments', ''],
        ['$0 boot profile unset gpu', ''],
      ]),
  handler: async (args) => {
    const { profile, json, environment } = args
    const current = await settingNamesOf(args, profile)
    const names = args.settings.length > 0 ? args.settings : current
    const response = await change(
      args,
      profile,
      Object.fromEntries(names.map((name) => [name, ''])),
    )
    if (json || response.profiles.length > 0) print(args, response)
    else if (current.length === 0)
      environment.printLines(`The profile ${profile} has no settings\n`)
    else environment.printLines(`Profile ${profile} deleted\n`)
  },
})

async function settingNamesOf(args: GlobalArguments, name: string): Promise<readonly string[]> {
  const { profiles: all } = await openNode(args).listProfiles()
  const found = all.find((profile) => profile.name === name)
  // The default profile always exists, but is listed only while it has settings.
  if (found === undefined && name === 'default') return []
  if (found === undefined)
    throw usageError(`there is no profile ${name}`, 'jangada boot profile ls')
  return found.settings.map((setting) => setting.name)
}

const show = defineCommand({
  command: 'show <machine>',
  describe: 'Show which profile applies to a machine, and why',
  builder: (yargs) =>
    yargs.positional(
      'machine',
      word('Name, id or MAC address of the machine. It need not have joined the cluster'),
    ),
  handler: async (args) => {
    const response = await openNode(args).getMachineProfile(args.machine)
    printResult(args, response, profileLines(response))
  },
})

function profileLines(response: MachineProfileResponse): readonly string[] {
  const { machine, profile, matches, others, needsSerial, settings } = response
  const why = matches.length === 0 ? 'no other profile selects it' : `it has ${matches.join(', ')}`
  const rows = settings.map(({ name, value, from }) => [name, value, from ?? '(built in)'])
  return [
    `${machine} boots with the profile ${profile}: ${why}`,
    ...(others.length === 0 ? [] : [`less specific profiles: ${others.join(', ')}`]),
    ...(needsSerial
      ? ['its serial number is not known yet, and may select another profile when it boots']
      : []),
    '',
    ...formatColumns([['SETTING', 'VALUE', 'FROM'], ...rows]),
  ]
}

export const profiles = defineGroup('profile', 'Manage the boot profiles of machines', [
  ls,
  set,
  unset,
  show,
])
