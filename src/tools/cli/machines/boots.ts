import type { BootRow, BootsResponse } from '../../../node/api/response-schemas.ts'
import type { GlobalArguments } from '../command.ts'
import { defineCommand } from '../command.ts'
import { countText, durationText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, formatColumns, printJson, printTable } from '../output.ts'

const pollMs = 1000
/** The maximum number of machine names to print per problem. */
const namesMax = 5

const nameOf = ({ name, mac }: BootRow): string => name ?? mac

const columns = (nowMs: number): readonly Column<BootRow>[] => [
  { name: 'machine', cell: nameOf },
  { name: 'mac', isExtra: true, cell: ({ mac }) => mac },
  { name: 'ip', isExtra: true, cell: ({ address }) => address ?? '' },
  { name: 'platform', isExtra: true, cell: ({ platform }) => platform ?? '' },
  { name: 'stage', cell: ({ stage }) => stage },
  { name: 'for', cell: ({ sinceMs }) => durationText(nowMs - sinceMs) },
  {
    name: 'failed-boots',
    isExtra: true,
    cell: ({ failedBoots }) => (failedBoots === 0 ? '' : String(failedBoots)),
  },
  { name: 'problem', isExtra: true, cell: ({ problem }) => problem?.cause ?? '' },
]

const emptyMessage =
  'no boot node remembers a boot\nnext: jangada boot subnet ls shows the links where machines can boot'

export const boots = defineCommand({
  command: 'ls [machine]',
  describe: 'Show the progress of network boots, and why any are stuck',
  builder: (yargs) =>
    yargs
      .positional('machine', {
        type: 'string',
        describe: 'Name, id or MAC address of one machine, to see all stages of its boot',
      })
      .options({
        ...tableOptions,
        follow: { alias: 'f', type: 'boolean', describe: 'Print each new stage' },
      })
      .example([
        ['$0 boots', ''],
        ['$0 boots 52:54:00:12:34:56', 'The whole boot of one machine'],
        ['$0 boots --follow', ''],
      ])
      .epilogue(
        'Shows the boots from all boot nodes, which keep the latest boots in ' +
          'memory. The exit code is 1 if a boot node does not answer.',
      ),
  handler: async (args) => {
    const { environment, machine, json, follow } = args
    const node = openNode(args)
    const response = await readBoots(node, machine)
    const [onlyBoot] = response.boots
    if (json) printJson(environment, response)
    else if (machine !== undefined && onlyBoot !== undefined) printBoot(args, onlyBoot)
    else {
      printTable(args, columns(environment.wallMs()), response.boots, emptyMessage)
      printProblems(args, response.boots)
    }
    if (response.silentNodes.length > 0) {
      environment.stderr(`no response from ${response.silentNodes.join(', ')}\n`)
      args.setExitCode(1)
    }
    if (follow) await followBoots(args, node, machine, response)
  },
})

export const readBoots = (node: NodeClient, machine: string | undefined): Promise<BootsResponse> =>
  node.listBoots({ machine })

/** Many machines often have the same problem, so each problem is printed once. */
function printProblems({ environment }: GlobalArguments, rows: readonly BootRow[]): void {
  const rowsByCause = Map.groupBy(
    rows.filter(({ problem }) => problem !== null),
    ({ problem }) => problem?.cause,
  )
  for (const [cause, machines] of rowsByCause) {
    const names = machines.slice(0, namesMax).map(nameOf)
    const others = machines.length - names.length
    const [first] = machines
    const remedy = first?.problem?.remedy ?? ''
    environment.printLines([
      '',
      `${names.join(', ')}${others === 0 ? '' : ` and ${others} more`}`,
      `  problem: ${cause}`,
      `  next: ${machines.length === 1 ? remedy : remedy.replace(machineArgumentOf(first), 'MACHINE')}`,
    ])
  }
}

/** The machine id or the MAC address, as it appears in the commands that `problem.remedy` suggests. */
const machineArgumentOf = (boot: BootRow | undefined): string => boot?.machine ?? boot?.mac ?? ''

function printBoot({ environment }: GlobalArguments, boot: BootRow): void {
  const { mac, address, stage, sinceMs, isReady, problem, failedBoots, stages } = boot
  const firstMs = stages[0]?.beganMs ?? sinceMs
  const forMs = environment.wallMs() - sinceMs
  const state = isReady
    ? `ready for ${durationText(forMs)}, after a boot of ${secondsText(sinceMs - firstMs)}`
    : `${stage}, for ${durationText(forMs)}`
  const addresses = [boot.name === null ? null : mac, address].filter((each) => each !== null)
  const rows = stages.map(({ text, beganMs, endedMs }) => [
    `+${secondsText(beganMs - firstMs)}`,
    endedMs === null ? '...' : secondsText(endedMs - beganMs),
    text,
  ])
  environment.printLines([
    `${[nameOf(boot), ...addresses].join(', ')}: ${state}`,
    ...(failedBoots === 0 ? [] : [`${countText(failedBoots, 'boot')} before this one failed`]),
    ...(problem === null ? [] : [`problem: ${problem.cause}`, `next: ${problem.remedy}`]),
    '',
    ...formatColumns([['BEGAN', 'TOOK', 'STAGE'], ...rows]),
  ])
}

const secondsText = (ms: number): string => `${(Math.max(0, ms) / 1000).toFixed(1)}s`

/** Prints a line whenever a machine reaches another stage or gets stuck. Ends with Ctrl-C. */
async function followBoots(
  { environment, json }: GlobalArguments,
  node: NodeClient,
  machine: string | undefined,
  first: BootsResponse,
): Promise<void> {
  const lineOf = (boot: BootRow): string =>
    `${nameOf(boot)} ${boot.stage}${boot.problem === null ? '' : `: ${boot.problem.cause}`}`
  // Prefer the machine id as the key, because a machine that is not admitted yet might report the MAC address of
  // another machine.
  const keyOf = (boot: BootRow): string => boot.machine ?? boot.mac
  environment.whenOutputCloses('exit')
  let known = new Map(first.boots.map((boot) => [keyOf(boot), lineOf(boot)]))
  while (!environment.signal.aborted) {
    await environment.sleep(pollMs)
    const { boots: rows } = await readBoots(node, machine)
    for (const boot of rows) {
      if (known.get(keyOf(boot)) === lineOf(boot)) continue
      if (json) printJson(environment, boot)
      else environment.printLines(`${lineOf(boot)}\n`)
    }
    known = new Map(rows.map((boot) => [keyOf(boot), lineOf(boot)]))
  }
}
