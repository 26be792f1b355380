/** Writes jangada(1) from the definitions of the command line. */
import { globalOptions } from '../../src/tools/cli/command.ts'
import { commands } from '../../src/tools/cli/commands.ts'
import { commandName, readDefinition } from '../../src/tools/cli/completion/definitions.ts'

const files = {
  '/var/lib/jangada':
    "The machine's key, and its copy of the cluster's state. Removing the package keeps it.",
  '/etc/default/jangada':
    'Options for "jangada daemon" in jangada.service, such as JANGADA_OPTIONS="--link eth0".',
  '/run/jangada/jangada.sock': "The API of this machine's node, for root.",
  '/usr/lib/jangada/jangada':
    'The binary. Both a new package and "jangada cluster upgrade" replace this file.',
  '~/.config/jangada': 'The contexts of a user, with their credentials.',
}

const exitCodes = [
  ['0', 'Success.'],
  ['1', 'Failure. The message has a code such as JGD_NO_QUORUM, and names the next step.'],
  ['2', 'Wrong usage.'],
  ['3', 'No machine can run a unit now.'],
  ['130', 'Interrupted.'],
]

/** Escapes text for roff. `\&` keeps a leading dot or quote from starting a request. */
const escape = (text) => `\\&${text.replaceAll('\\', '\\e').replaceAll('-', '\\-')}`

const list = (rows) =>
  rows.flatMap(([term, ...lines]) => [
    '.TP',
    `\\fB${escape(term)}\\fR`,
    lines.map(escape).join('\n.br\n'),
  ])

const visible = (modules) => modules.filter(({ describe }) => typeof describe === 'string')

function commandRow(command) {
  const names = visible(readDefinition(command).subcommands).map(commandName)
  const subcommands = names.length === 0 ? [] : [`Subcommands: ${names.join(', ')}.`]
  return [commandName(command), `${command.describe}.`, ...subcommands]
}

const options = Object.entries(globalOptions).filter(([, { hidden }]) => hidden !== true)

/** The description of an option ends with its variables, in brackets. */
const optionRows = options.map(([name, { type, describe }]) => [
  type === 'boolean' ? `--${name}` : `--${name} ${name.split('-').at(-1).toUpperCase()}`,
  `${describe.replace(/ \[\$.*\]$/, '')}.`,
])

const variableRows = [
  ...options.flatMap(([name, { describe }]) =>
    (describe.match(/(?<=\[\$)\w+/g) ?? []).map((each) => [each, `The default of --${name}.`]),
  ),
  ['JANGADA_TOKEN', 'The token itself, instead of a file.'],
  ['NO_COLOR', 'Turns colour off.'],
  ['XDG_CONFIG_HOME', 'Replaces ~/.config.'],
]

/** The page in the format of man(7). */
export const manualPage = (version, date) =>
  [
    `.TH JANGADA 1 ${date.toISOString().slice(0, 10)} "Jangada ${version}"`,
    '.nh',
    '.ad l',
    '.SH NAME',
    'jangada \\- run containers on a cluster of machines',
    '.SH SYNOPSIS',
    '\\fBjangada\\fR \\fICOMMAND\\fR [\\fIOPTIONS\\fR]',
    '.SH DESCRIPTION',
    escape(
      'Jangada runs Compose files and unit files on a cluster of machines with Docker. ' +
        '"jangada init" creates a cluster, "jangada join" adds a machine, and "jangada compose up" deploys an ' +
        'application. Commands ask the node on this machine, or that of a context or --endpoint.',
    ),
    '.SH COMMANDS',
    ...list(visible(commands).map(commandRow)),
    '.SH OPTIONS',
    'Every command takes these options.',
    ...list(optionRows),
    '.SH ENVIRONMENT',
    ...list(variableRows),
    '.SH FILES',
    ...list(Object.entries(files)),
    '.SH EXIT STATUS',
    ...list(exitCodes),
    '.SH SEE ALSO',
    escape('"jangada COMMAND --help" explains a command. "jangada docs" prints the documentation.'),
    '',
  ].join('\n')
