/**
 * Simulates packet loss and partitions with one nftables table on the bridge that acts as the test cluster's switch.
 */
import { inNetwork } from './network.ts'
import { portName } from '../names.ts'
import { runOrThrow } from '../processes/processes.ts'
import { JangadaError } from '../../src/base/errors.ts'

export interface Faults {
  /** The packet loss of each machine, in percent. It applies to each direction separately. */
  readonly loss: Readonly<Record<string, number>>
  /** Packets from `from` do not reach `to`. The opposite direction needs another entry. */
  readonly partitions: readonly { readonly from: string; readonly to: string }[]
}

export const noFaults: Faults = { loss: {}, partitions: [] }

const table = 'bridge jangada_rack'
/** nftables picks a random whole number below this for each packet. */
const lossScale = 10_000

export function withLoss(faults: Faults, machine: string, percent: number): Faults {
  if (!(percent >= 0 && percent <= 100)) {
    throw new JangadaError('JGD_USAGE', `a packet loss of ${percent} % is not possible`, {
      hint: 'Use a number from 0 to 100.',
    })
  }
  const { [machine]: _, ...others } = faults.loss
  return { ...faults, loss: percent === 0 ? others : { ...others, [machine]: percent } }
}

export function withPartition(
  faults: Faults,
  from: readonly string[],
  to: readonly string[],
  direction: 'one-way' | 'both',
): Faults {
  const pairs = from.flatMap((host) => to.map((other) => ({ from: host, to: other })))
  const reverse =
    direction === 'both' ? pairs.map(({ from: f, to: t }) => ({ from: t, to: f })) : []
  const known = new Map(
    [...faults.partitions, ...pairs, ...reverse].map((pair) => [`${pair.from} ${pair.to}`, pair]),
  )
  return { ...faults, partitions: [...known.values()] }
}

/** Removes every fault that involves `machine`. */
export function withoutMachine(faults: Faults, machine: string): Faults {
  const { [machine]: _, ...loss } = faults.loss
  const partitions = faults.partitions.filter(({ from, to }) => from !== machine && to !== machine)
  return { loss, partitions }
}

/**
 * Returns an nftables script that replaces the whole table atomically. The first line creates the
 * table if it does not exist, because nftables refuses to delete a missing table.
 */
export function faultRules({ loss, partitions }: Faults): string {
  const rules = [
    ...partitions.map(
      ({ from, to }) => `iifname "${portName(from)}" oifname "${portName(to)}" counter drop`,
    ),
    ...Object.entries(loss).flatMap(([machine, percent]) => {
      const threshold = Math.round((percent / 100) * lossScale)
      // For a loss of 100 %, omit the condition: nftables refuses a comparison that is always true.
      const condition =
        threshold < lossScale ? `numgen random mod ${lossScale} < ${threshold} ` : ''
      const port = `"${portName(machine)}"`
      return ['iifname', 'oifname'].map((side) => `${side} ${port} ${condition}counter drop`)
    }),
  ]
  const chain = ['type filter hook forward priority 0; policy accept;', ...rules]
  return [
    `table ${table}`,
    `delete table ${table}`,
    ...(rules.length === 0
      ? []
      : [`table ${table} {`, ' chain forward {', ...chain.map((line) => `  ${line}`), ' }', '}']),
    '',
  ].join('\n')
}

export async function applyFaults(switchPid: number, faults: Faults): Promise<void> {
  await runOrThrow([...inNetwork(switchPid), 'nft', '-f', '-'], { input: faultRules(faults) })
}
