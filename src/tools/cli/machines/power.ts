import { isJangadaError } from '../../../base/errors.ts'
import type { PowerOnResponse } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup, type GlobalArguments } from '../command.ts'
import { durationText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { duration } from '../options.ts'
import { printJson } from '../output.ts'
import { cycle, netboot, status } from './bmc.ts'
import { bmc } from './bmc-add.ts'
import { machinePositional } from './machine-positional.ts'
import { off } from './power-off.ts'

const pollMs = 1000
/** A server's power-on self-test can take minutes, and the server sends no packet until it ends. */
const defaultTimeoutMs = 300_000

const on = defineCommand({
  command: 'on <machine>',
  describe: 'Switch a machine on by its BMC or Wake-on-LAN, and wait until it boots',
  builder: (yargs) =>
    yargs
      .positional('machine', {
        ...machinePositional,
        describe: 'Name, id or MAC address of the machine, or the address of its BMC',
      })
      .options({
        timeout: duration('Stop waiting after this time, such as 30s or 10m (default 5m)'),
        block: {
          type: 'boolean',
          default: true,
          describe: 'Wait until the machine boots; --no-block returns immediately',
        },
      })
      .example([
        ['$0 machine power on n4', ''],
        ['$0 machine power on 52:54:00:12:34:56', ''],
      ])
      .epilogue(
        'Without a BMC, another machine on the same LAN sends a packet, and Wake-on-LAN must be enabled in the ' +
          'firmware. This command cancels a pending power-off. The exit code is 1 if the machine does not boot in time.',
      ),
  handler: async (args) => {
    const { environment, machine, block, json, setExitCode } = args
    const node = openNode(args)
    const response = await node.powerOnMachine(machine)
    const { name, isReady, sender, links, byBmc, bmcProblem } = response
    const print = (line: string): void => {
      if (!json) environment.printLines(`${line}\n`)
    }
    if (bmcProblem !== undefined) environment.stderr([`warning: ${bmcProblem}`])
    if (isReady) print(`${name} is on and ready`)
    else if (byBmc)
      print(`${name} ${byBmc === 'was-on' ? 'is on already, but not ready' : 'is switched on'}`)
    else print(`${sender} has sent Wake-on-LAN packets to ${name} on ${links.join(', ')}`)
    // Unlike Wake-on-LAN, a BMC confirms the command.
    const hasStartedBooting =
      isReady || byBmc !== undefined || (block && (await waitForBoot(args, node, response, print)))
    if (json) printJson(environment, { ...response, hasStartedBooting })
    if (block && !hasStartedBooting) setExitCode(1)
  },
})

/** Resolves with false when the machine does not boot in time, or the user interrupts the wait. */
async function waitForBoot(
  {
    environment,
    timeout = defaultTimeoutMs,
  }: GlobalArguments & { readonly timeout?: number | undefined },
  node: NodeClient,
  response: PowerOnResponse,
  print: (line: string) => void,
): Promise<boolean> {
  const { name } = response
  const startedMs = environment.monotonicMs()
  const elapsedMs = (): number => environment.monotonicMs() - startedMs
  print('waiting until it boots. Ctrl-C stops waiting')
  while (elapsedMs() < timeout && !environment.signal.aborted) {
    if (await hasBegunToBoot(node, response)) {
      print(
        `${name} started booting after ${durationText(elapsedMs())}. To follow it: jangada boots --follow`,
      )
      return true
    }
    await environment.sleep(pollMs)
  }
  if (environment.signal.aborted) return false
  environment.stderr([
    `${name} has not begun to boot within ${durationText(timeout)}`,
    'next: enable Wake-on-LAN and network boot in its firmware, and check that it has power',
  ])
  return false
}

/**
 * Whether the machine has begun to boot since the Wake-on-LAN packet was sent. A boot from the machine's own disk is
 * detected only when the machine becomes `ready`.
 */
async function hasBegunToBoot(
  node: NodeClient,
  { machine, name, sentMs }: PowerOnResponse,
): Promise<boolean> {
  const { boots } = await node.listBoots({ machine: machine ?? name }).catch((error: unknown) => {
    if (isJangadaError(error, 'JGD_NOT_FOUND')) return { boots: [] }
    throw error
  })
  if (boots.some(({ stages }) => (stages[0]?.beganMs ?? 0) >= sentMs)) return true
  const { machines } = await node.listMachines()
  return machines.some(
    (each) => each.id === machine && each.status === 'ready' && each.statusSinceMs >= sentMs,
  )
}

export const power = defineGroup('power', 'Switch machines on and off', [
  on,
  off,
  cycle,
  status,
  netboot,
  bmc,
])
