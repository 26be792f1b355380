import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'
import { isJangadaError, type JangadaError } from '../../../base/errors.ts'
import type { BmcRow } from '../../../node/api/machines/bmcs.ts'
import { defineCommand, type GlobalArguments } from '../command.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printJson, printResult, printTable } from '../output.ts'
import { printError } from '../report-error.ts'
import { machinePositional } from './machine-positional.ts'

const concurrentRequestsMax = 16

export const bmcPositional = {
  ...machinePositional,
  describe: 'Name or id of the machine, or the address of its BMC',
} as const

export const labelOf = ({ name, machine }: BmcRow): string => machine?.name ?? name

/** Runs `work` for several BMCs at a time. An error is printed and returned, sets the exit code, and stops no other. */
export function forEachBmc<Item, Result>(
  { environment, json, setExitCode }: GlobalArguments,
  items: readonly Item[],
  work: (item: Item) => Promise<Result>,
): Promise<(Result | JangadaError)[]> {
  const limit = new ConcurrencyLimit(concurrentRequestsMax)
  const report = (error: unknown): JangadaError => {
    if (!isJangadaError(error) || environment.signal.aborted) throw error
    printError(error, json === true, environment)
    setExitCode(1)
    return error
  }
  return Promise.all(items.map((item) => limit.run(() => work(item)).catch(report)))
}

const columns: readonly Column<BmcRow & { readonly power: string }>[] = [
  { name: 'bmc', cell: ({ name }) => name },
  { name: 'protocol', cell: ({ protocol }) => protocol },
  { name: 'machine', cell: ({ machine }) => machine?.name ?? '' },
  { name: 'status', cell: ({ machine }) => machine?.status ?? '' },
  { name: 'power', cell: ({ power }) => power },
  { name: 'verified', cell: ({ isVerified }) => (isVerified ? 'yes' : 'no') },
]

export const status = defineCommand({
  command: 'status [machine]',
  describe: 'Ask the BMCs whether their machines are on',
  builder: (yargs) =>
    yargs.positional('machine', { ...bmcPositional, demandOption: false }).options(tableOptions),
  handler: async (args) => {
    const { environment, machine, json } = args
    const node = openNode(args)
    const { bmcs, proposals } =
      machine === undefined
        ? await node.listBmcs()
        : { bmcs: [await node.askBmc(machine)], proposals: [] }
    const states = await forEachBmc(args, bmcs, async (bmc) =>
      ('isOn' in bmc ? bmc : await node.askBmc(bmc.name)).isOn ? 'on' : 'off',
    )
    const rows = bmcs.map((bmc, at) => {
      const state = states[at]
      return { ...bmc, power: typeof state === 'string' ? state : 'unknown' }
    })
    if (json) return printJson(environment, { bmcs: rows, proposals })
    printTable(args, columns, rows, 'the cluster has no BMCs\nnext: jangada docs bmc')
    if (proposals.length === 0) return
    environment.stderr([
      ...proposals.map(({ name, address }) => `${name} says that its BMC is at ${address}`),
      'next: jangada machine power bmc add --proposed USER',
    ])
  },
})

export const cycle = defineCommand({
  command: 'cycle <machine>',
  describe: 'Cut the power of a machine by its BMC, and switch it on again',
  builder: (yargs) =>
    yargs
      .positional('machine', bmcPositional)
      .options({
        force: { type: 'boolean', describe: 'Even if it is ready, or has volumes only in memory' },
      })
      .epilogue('The machine does not shut down first. This command needs no quorum.'),
  handler: async (args) => {
    const { machine, force = false } = args
    const bmc = await openNode(args).commandBmc(machine, { command: 'cycle', force })
    printResult(args, bmc, `${labelOf(bmc)} was power-cycled\n`)
  },
})

export const netboot = defineCommand({
  command: 'netboot <machine>',
  describe: 'Make the next start of a machine a network boot, by its BMC',
  builder: (yargs) => yargs.positional('machine', bmcPositional),
  handler: async (args) => {
    const bmc = await openNode(args).commandBmc(args.machine, { command: 'netboot' })
    printResult(args, bmc, `${labelOf(bmc)} boots from the network at its next start\n`)
  },
})
