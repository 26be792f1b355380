/**
 * `jangada rack`: a test cluster on this computer. Its hosts are machines simulated with namespaces. Its blank machines
 * are virtual machines without an operating system, which boot over the network.
 */
import type { InferredOptionTypes } from 'yargs'
import { defineCommand, defineGroup, usageError, wordsAfterDashes } from './command.ts'
import type { Firmware } from '../rack/firmware.ts'
import { choice, completes, size, text, repeatableText, wholeNumber } from './options.ts'

const rackOptions = {
  name: text('Name of the rack, if there are several'),
  'state-dir': text('Directory with the files of the rack'),
} as const

type RackArguments = InferredOptionTypes<typeof rackOptions>

const rackOf = ({ name, 'state-dir': stateDir }: RackArguments) => ({
  ...(name === undefined ? {} : { name }),
  ...(stateDir === undefined ? {} : { stateDir }),
})

const hostPositional = {
  type: 'string',
  demandOption: true,
  describe: 'Name of a host or blank machine, as listed by "jangada rack ls"',
} as const

const up = defineCommand({
  command: 'up',
  describe: 'Start hosts with container engines, and form a cluster of them',
  builder: (yargs) =>
    yargs.options({
      ...rackOptions,
      hosts: { default: 3, ...wholeNumber('Hosts to start (default 3)', 0) },
      blank: { default: 0, ...wholeNumber('Blank machines to start (default 0)', 0) },
      disk: size('Size of an empty disk for each blank machine, such as 8G (default: no disk)'),
      firmware: choice('Firmware of the blank machines (default bios)', [
        ...(['bios', 'uefi', 'uefi-http', 'secure-boot'] satisfies readonly Firmware[]),
      ]),
      binary: {
        ...text('The jangada binary for the hosts (default: this one)'),
        ...completes('files'),
      },
      image: {
        ...repeatableText('Archive of a container image to load into every engine; repeatable'),
        ...completes('files'),
      },
      bare: { type: 'boolean', describe: 'Start the hosts and engines without a cluster' },
      replace: { type: 'boolean', describe: 'Remove an existing rack of the same name first' },
    }),
  handler: async (args) => {
    const { environment, hosts, blank, disk, firmware, binary, image } = args
    const { bare = false, replace = false } = args
    const { commands, context } = await environment.rack()
    const code = await commands.up(context, {
      ...rackOf(args),
      hosts,
      blanks: blank,
      ...(disk === undefined ? {} : { diskBytes: disk }),
      ...(firmware === undefined ? {} : { firmware }),
      bare,
      replace,
      ...(binary === undefined ? {} : { binary }),
      ...(image === undefined ? {} : { imageTars: image }),
    })
    args.setExitCode(code)
  },
})

const down = defineCommand({
  command: 'down',
  describe: 'Remove the rack',
  builder: (yargs) =>
    yargs.options({
      ...rackOptions,
      'keep-state': { type: 'boolean', describe: 'Keep the files of the rack' },
    }),
  handler: async (args) => {
    const { commands, context } = await args.environment.rack()
    const keepState = args['keep-state'] ?? false
    args.setExitCode(await commands.down(context, { ...rackOf(args), keepState }))
  },
})

const ls = defineCommand({
  command: 'ls',
  describe: 'List the hosts and blank machines',
  builder: (yargs) => yargs.options(rackOptions),
  handler: async (args) => {
    const { commands, context } = await args.environment.rack()
    args.setExitCode(await commands.ls(context, { ...rackOf(args), json: args.json ?? false }))
  },
})

const exec = defineCommand({
  command: 'exec <host>',
  describe: 'Run a command on a host',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    yargs
      .usage('$0 rack exec <host> -- <command..>\n\nRun a command on a host')
      .strict(false)
      .strictOptions()
      .positional('host', hostPositional)
      .options(rackOptions)
      .example('$0 rack exec n1 -- docker ps -a', ''),
  handler: async (args) => {
    const { commands, context } = await args.environment.rack()
    const command = [...args._.slice(2).map(String), ...wordsAfterDashes(args)]
    const code = await commands.exec(context, { ...rackOf(args), machine: args.host, command })
    args.setExitCode(code)
  },
})

const logs = defineCommand({
  command: 'logs <host> [service]',
  describe: 'Print the last log lines of a service on a host',
  builder: (yargs) =>
    yargs
      .positional('host', hostPositional)
      .positional('service', {
        type: 'string',
        describe: 'Name of the systemd unit (default jangada)',
        ...completes(),
      })
      .options({ ...rackOptions, lines: { alias: 'n', ...wholeNumber('Number of lines') } }),
  handler: async (args) => {
    const { environment, host, service, lines } = args
    const { commands, context } = await environment.rack()
    const code = await commands.logs(context, {
      ...rackOf(args),
      machine: host,
      ...(service === undefined ? {} : { service }),
      ...(lines === undefined ? {} : { lines }),
    })
    args.setExitCode(code)
  },
})

/** Defines a command that applies `action` to one host. */
const defineHostCommand = (
  name: string,
  describe: string,
  action: 'powerOff' | 'powerOn' | 'cut' | 'freeze' | 'thaw' | 'dashboard',
) =>
  defineCommand({
    command: `${name} <host>`,
    describe,
    builder: (yargs) => yargs.positional('host', hostPositional).options(rackOptions),
    handler: async (args) => {
      const { commands, context } = await args.environment.rack()
      args.setExitCode(await commands[action](context, { ...rackOf(args), machine: args.host }))
    },
  })

const wakeOnLan = defineCommand({
  command: 'wake-on-lan',
  describe: 'Emulate Wake-on-LAN: switch a host on when its magic packet is sent',
  builder: (yargs) => yargs.options(rackOptions),
  handler: async (args) => {
    const { commands, context } = await args.environment.rack()
    args.setExitCode(await commands.wakeOnLan(context, rackOf(args)))
  },
})

const heal = defineCommand({
  command: 'heal [host]',
  describe: 'Remove the network faults of a host, or of all hosts',
  builder: (yargs) =>
    yargs
      .positional('host', { type: 'string', describe: 'Name of a host; by default all hosts' })
      .options(rackOptions),
  handler: async (args) => {
    const { commands, context } = await args.environment.rack()
    const machine = args.host === undefined ? {} : { machine: args.host }
    args.setExitCode(await commands.heal(context, { ...rackOf(args), ...machine }))
  },
})

const loss = defineCommand({
  command: 'loss <host> <percent>',
  describe: "Drop a percentage of a host's packets",
  builder: (yargs) =>
    yargs
      .positional('host', hostPositional)
      .positional('percent', { type: 'number', demandOption: true, describe: 'From 0 to 100' })
      .options(rackOptions),
  handler: async (args) => {
    const { host, percent } = args
    if (!(percent >= 0 && percent <= 100)) throw usageError('the loss must be from 0 to 100')
    const { commands, context } = await args.environment.rack()
    args.setExitCode(await commands.loss(context, { ...rackOf(args), machine: host, percent }))
  },
})

const partition = defineCommand({
  command: 'partition <from> <to>',
  describe: 'Partition the network between two groups of hosts',
  builder: (yargs) =>
    yargs
      .positional('from', { type: 'string', demandOption: true, describe: 'First group: n1,n2' })
      .positional('to', { type: 'string', demandOption: true, describe: 'Second group: n3' })
      .options({
        ...rackOptions,
        'one-way': { type: 'boolean', describe: 'Drop only packets from the first group' },
      })
      .example('$0 rack partition n1,n2 n3', ''),
  handler: async (args) => {
    const { commands, context } = await args.environment.rack()
    const code = await commands.partition(context, {
      ...rackOf(args),
      from: args.from.split(','),
      to: args.to.split(','),
      oneWay: args['one-way'] ?? false,
    })
    args.setExitCode(code)
  },
})

export const rack = defineGroup('rack', 'Run a test cluster on this computer', [
  up,
  ls,
  exec,
  logs,
  defineHostCommand(
    'dashboard',
    'Let a browser on this computer reach the dashboard of a host',
    'dashboard',
  ),
  defineHostCommand('power-off', 'Cut the power of a host', 'powerOff'),
  defineHostCommand('power-on', 'Switch a host on', 'powerOn'),
  wakeOnLan,
  defineHostCommand('cut', 'Disconnect a host from the network', 'cut'),
  heal,
  defineHostCommand('freeze', 'Pause all processes of a host', 'freeze'),
  defineHostCommand('thaw', 'Resume the processes of a host', 'thaw'),
  loss,
  partition,
  down,
])
