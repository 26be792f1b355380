import { describeReboot } from '../../../base/machines/maintenance-text.ts'
import { rebootMsMax } from '../../../base/machines/status.ts'
import { listNames } from '../../../base/text/text.ts'
import type { RebootResponse } from '../../../node/api/operation-response-schemas.ts'
import type { MachineRow } from '../../../node/api/response-schemas.ts'
import { confirm } from '../cluster/prompt.ts'
import { defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { countText } from '../format.ts'
import { printPrediction } from '../machines/what-if.ts'
import { despiteOutage, openNode } from '../node-client.ts'
import { optionalWords, yesOption } from '../options.ts'
import { printJson } from '../output.ts'

const pollMs = 500

export const reboot = defineCommand({
  command: 'reboot [machine..]',
  describe: 'Drain and reboot machines, one after the other',
  builder: (yargs) =>
    yargs
      .positional('machine', optionalWords('The names or ids of the machines'))
      .options({
        all: { type: 'boolean', describe: 'Reboot all machines' },
        resume: {
          type: 'boolean',
          describe:
            'Continue, without the lost machines, units and copies that the reboot waits for',
        },
        cancel: { type: 'boolean', describe: 'Reboot no further machine' },
        ...yesOption,
        block: {
          type: 'boolean',
          default: true,
          describe: 'Follow the reboot until its end; --no-block returns immediately',
        },
      })
      .example([
        ['$0 machine reboot --all', ''],
        ['$0 machine reboot n2 n3', ''],
      ])
      .epilogue(
        'Without arguments, it shows the progress of the last reboot. The leader does the work, so it ' +
          'continues without this command. It stops at the first machine that does not come back.',
      ),
  handler: async (args) => {
    const { environment, machine, all, resume, cancel, block, json } = args
    if ([machine.length > 0, all, resume, cancel].filter(Boolean).length > 1)
      throw usageError('give only one of: machines, --all, --resume, --cancel')
    const node = openNode(args)
    let response: RebootResponse
    if (resume) response = await node.resumeReboot()
    else if (cancel) response = await node.cancelReboot()
    else if (all || machine.length > 0) response = await start(args, machine)
    else response = await node.getReboot()
    response = await follow(args, response, block)
    if (json) printJson(environment, response)
    else environment.printLines(describeReboot(response))
    const hasSkipped = !cancel && response.machines.some(({ state }) => state === 'skipped')
    if (response.reboot?.state === 'failed' || hasSkipped) args.setExitCode(1)
  },
})

/** Without `named`, reboots all machines. */
async function start(args: GlobalArguments, named: readonly string[]): Promise<RebootResponse> {
  const node = openNode(args)
  for (const each of named) await printPrediction(args, { machine: [each], drain: 'copied' })
  if (named.length === 0) await printPrediction(args, { drain: 'copied' })
  const known = (await node.listMachines()).machines.filter(({ status }) => status !== 'left')
  // A machine that is switched off boots anyway before it gets work.
  const machines =
    named.length > 0 ? [...named] : known.flatMap(({ id, status }) => (status === 'off' ? [] : id))
  if (!args.json) {
    const chosen = machines.flatMap(
      (word) =>
        known.find(({ name }) => name === word) ??
        known.find(({ id }) => id.startsWith(word)) ??
        [],
    )
    args.environment.stderr(describePlan([...new Set(chosen)], (await node.getNode()).machineId))
  }
  await confirm(args)
  return node.startReboot({ machines })
}

function describePlan(chosen: readonly MachineRow[], ownId: string): string[] {
  const ready = chosen.filter(({ status }) => status === 'ready')
  const absent = chosen.flatMap(({ name, status }) =>
    status === 'ready' ? [] : `${name} (${status})`,
  )
  const leftOut = absent.length === 0 ? '' : `; left out: ${listNames(absent)}`
  const count = `${countText(ready.length, 'machine')} will reboot${leftOut}`
  const own = ready.find(({ id }) => id === ownId)
  if (own === undefined) return [count]
  return [
    count,
    `you are connected to ${own.name}, which will reboot. That does not stop the reboot; to follow it again, run "jangada machine reboot"`,
  ]
}

/** Prints each change, until the reboot ends. Resolves with the last response. */
async function follow(
  args: GlobalArguments,
  first: RebootResponse,
  block: boolean,
): Promise<RebootResponse> {
  const { signal, sleep, printLines } = args.environment
  const node = openNode(args)
  let response = first
  let printed = new Set<string>()
  while (!signal.aborted) {
    const lines = new Set(describeProgress(response))
    if (!args.json) printLines([...lines.difference(printed)])
    printed = lines
    if (!block || response.reboot?.state !== 'running') break
    await sleep(pollMs)
    try {
      // The node's own machine may be the one that reboots.
      response = await despiteOutage(
        args,
        () => node.getReboot(),
        (ms) => ms > rebootMsMax,
      )
    } catch (error) {
      if (!signal.aborted) throw error
    }
  }
  return response
}

function describeProgress(response: RebootResponse): string[] {
  const { machines } = response
  const lines = machines.flatMap(({ name, state, skipReason }, index) => {
    if (state === 'waiting') return []
    if (state === 'skipped') return `${name} is left out: ${skipReason}`
    if (state === 'failed') return `${name} has not completed its turn`
    if (state !== 'rebooted') return `${name} is ${state}`
    const position = machines.slice(0, index + 1).filter((each) => each.state === state).length
    return `${name} has rebooted (${position} of ${machines.length})`
  })
  const reason = response.reboot?.state === 'running' ? response.reboot.reason : ''
  return reason === '' ? lines : [...lines, `  waiting: ${reason}`]
}
