import { isJangadaError } from '../../../base/errors.ts'
import { parseBmcUrl } from '../../../base/machines/bmc.ts'
import type { BmcRow } from '../../../node/api/machines/bmcs.ts'
import { prompt } from '../cluster/prompt.ts'
import { defineCommand, defineGroup, type GlobalArguments, usageError } from '../command.ts'
import { despiteOutage, type NodeClient, openNode } from '../node-client.ts'
import { duration, text } from '../options.ts'
import { printJson, printResult } from '../output.ts'
import { readTextFile } from '../text-file.ts'
import { bmcPositional, forEachBmc, labelOf } from './bmc.ts'

const pollMs = 2000
const defaultTimeoutMs = 20 * 60_000

interface Entry {
  readonly url: string
  readonly password?: string
  readonly proposedBy?: string
}

const add = defineCommand({
  command: 'add [urls..]',
  describe: 'Add BMCs, and with --join make their machines part of the cluster',
  builder: (yargs) =>
    yargs
      .positional('urls', {
        type: 'string',
        array: true,
        describe: 'ipmi://USER@HOST or redfish://USER@HOST',
      })
      .options({
        file: text('A list with one URL on each line, and after it its password if it has its own'),
        'password-file': text('Read the password from this file instead of asking for it'),
        proposed: text('Add the BMCs that the machines report, by IPMI with this user'),
        machine: text('The machine of the BMC, if they do not have the same UUID'),
        join: { type: 'boolean', describe: 'Switch the machines on, boot them and admit them' },
        disk: { type: 'boolean', describe: 'With --join: they may use an empty disk, and vote' },
        timeout: duration('With --join: stop waiting after this time (default 20m)'),
      })
      .example([
        ['$0 machine power bmc add redfish://root@10.0.9.4', ''],
        ['$0 machine power bmc add --file rack.txt --join --disk', ''],
      ])
      .epilogue('It is safe to repeat this command. See "jangada docs bmc".'),
  handler: async (args) => {
    const { environment, urls = [], file, proposed, machine, join, disk, json } = args
    if (disk && !join) throw usageError('--disk needs --join')
    const node = openNode(args)
    const entries: Entry[] = [
      ...urls.map((url) => ({ url })),
      ...(file === undefined ? [] : parseList(await requireFile(args, file))),
      ...(proposed === undefined ? [] : await readProposals(node, proposed)),
    ]
    if (entries.length === 0) throw usageError('there is no BMC to add', 'jangada docs bmc')
    if (machine !== undefined && entries.length > 1) throw usageError('--machine is for one BMC')
    for (const { url } of entries) parseBmcUrl(url)
    const needsPassword = entries.some(({ password }) => password === undefined)
    const password = needsPassword ? await readPassword(args, args['password-file']) : ''
    const results = await forEachBmc(args, entries, async (entry) => {
      const bmc = await node.addBmc({ password, ...entry, ...(machine && { machine }) })
      const owner = bmc.machine === null ? 'no machine yet' : bmc.machine.name
      const pin = bmc.certificate === null ? '' : `, certificate sha256=${bmc.certificate}`
      say(args, `BMC ${bmc.name} added: ${owner}, power ${bmc.isOn ? 'on' : 'off'}${pin}`)
      return bmc
    })
    const added = results.flatMap((each) => (isJangadaError(each) ? [] : each))
    const bmcs = join ? await joinAll(args, node, added) : added
    if (json) printJson(environment, { bmcs })
  },
})

const say = ({ environment, json }: GlobalArguments, line: string): void => {
  if (!json) environment.printLines([line])
}

async function requireFile({ environment }: GlobalArguments, file: string): Promise<string> {
  const content = await readTextFile(environment, file)
  if (content === undefined) throw usageError(`there is no file ${file}`)
  return content
}

const parseList = (content: string): Entry[] =>
  content.split('\n').flatMap((line) => {
    const [, url, password] = /^([^#\s]\S*)\s*(.*)$/.exec(line.trim()) ?? []
    return url === undefined ? [] : { url, ...(password && { password }) }
  })

async function readProposals(node: NodeClient, user: string): Promise<Entry[]> {
  const { proposals } = await node.listBmcs()
  return proposals.map(({ id, address }) => ({ url: `ipmi://${user}@${address}`, proposedBy: id }))
}

async function readPassword(args: GlobalArguments, file: string | undefined): Promise<string> {
  if (file !== undefined) return (await requireFile(args, file)).replace(/\r?\n$/, '')
  const { environment } = args
  const canAsk = environment.terminal.isInputTty
  const typed = canAsk && (await prompt(environment, 'Password of the BMC: ', { echo: false }))
  if (!typed) throw usageError('the password is missing', 'name a file with --password-file')
  return typed
}

type JoinArguments = GlobalArguments & {
  readonly disk?: boolean | undefined
  readonly timeout?: number | undefined
}

/** Resolves with the BMCs when their machines are ready or have failed. The power of a running machine is never cut. */
async function joinAll(
  args: JoinArguments,
  node: NodeClient,
  added: readonly (BmcRow & { readonly isOn: boolean })[],
): Promise<readonly BmcRow[]> {
  const { environment, timeout = defaultTimeoutMs } = args
  /** By BMC, for the machines that are not ready yet: a request for admission must be newer than this time. */
  const waiting = new Map<string, number>()
  await forEachBmc(args, added, async (bmc) => {
    const { name, machine, isOn } = bmc
    if (!isOn && (machine === null || machine.status === 'pending'))
      await node.commandBmc(name, { command: 'netboot' })
    waiting.set(name, isOn ? 0 : (await node.powerOnMachine(name)).sentMs)
    if (!isOn) say(args, `${labelOf(bmc)} is switched on`)
    else if (machine === null)
      say(args, `${name} is on already. To boot it: jangada machine power netboot, and then cycle`)
  })
  const names = new Set(added.map(({ name }) => name))
  const endMs = environment.monotonicMs() + timeout
  for (;;) {
    const { bmcs } = await despiteOutage(args, () => node.listBmcs())
    const awaited = bmcs.filter(({ name }) => waiting.has(name))
    for (const bmc of awaited.filter(({ machine }) => machine?.status === 'ready')) {
      waiting.delete(bmc.name)
      say(args, `${labelOf(bmc)} is ready`)
    }
    await admitPending(args, node, awaited, waiting)
    const givesUp = environment.signal.aborted || environment.monotonicMs() > endMs
    if (waiting.size > 0 && givesUp) {
      environment.stderr([
        `the machines of these BMCs are not ready: ${[...waiting.keys()].join(' ')}`,
        'next: see "jangada boots" and "jangada machines --pending", and repeat this command',
      ])
      args.setExitCode(1)
    }
    if (waiting.size === 0 || givesUp) return bmcs.filter(({ name }) => names.has(name))
    await environment.sleep(pollMs)
  }
}

/** Stops waiting for a machine that cannot be admitted. */
async function admitPending(
  args: JoinArguments,
  node: NodeClient,
  awaited: readonly BmcRow[],
  waiting: Map<string, number>,
): Promise<void> {
  const asking = awaited.filter(({ machine }) => machine?.status === 'pending')
  if (asking.length === 0) return
  const { machines } = await despiteOutage(args, () => node.listPendingMachines())
  await forEachBmc(args, asking, async ({ name, machine }) => {
    const request = machines.find(({ id }) => id === machine?.id)
    const sinceMs = waiting.get(name) ?? Infinity
    if (request === undefined || request.requestedMs < sinceMs) return
    waiting.delete(name)
    const body = { keyHash: request.keyHash, ...(args.disk && { disk: {} }) }
    await despiteOutage(args, () => node.admitMachine(request.id, body))
    waiting.set(name, sinceMs)
    say(args, `${request.name} is admitted: it has the UUID of the BMC ${name}`)
  })
}

const rm = defineCommand({
  command: 'rm <machine>',
  describe: 'Forget a BMC and its password',
  builder: (yargs) => yargs.positional('machine', bmcPositional),
  handler: async (args) => {
    const removed = await openNode(args).removeBmc(args.machine)
    printResult(args, removed, `BMC ${removed.name} removed\n`)
  },
})

export const bmc = defineGroup('bmc', 'Add and remove the BMCs of machines', [add, rm])
