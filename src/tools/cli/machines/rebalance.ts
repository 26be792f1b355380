import { isJangadaError } from '../../../base/errors.ts'
import { isActive } from '../../../base/units/run.ts'
import type { RebalanceResponse } from '../../../node/api/operation-response-schemas.ts'
import { defineCommand, type GlobalArguments } from '../command.ts'
import { countText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { tableOptions, wholeNumber } from '../options.ts'
import { type Column, printJson, printTable, type TableArguments } from '../output.ts'
import type { CommandEnvironment } from '../output-filter.ts'

const pollMs = 250
const movesMax = 1000
const parallelMovesMax = 100

type Move = RebalanceResponse['moves'][number]

const columns: readonly Column<Move>[] = [
  { name: 'unit', cell: ({ unit }) => unit },
  { name: 'from', cell: ({ from }) => from.name },
  { name: 'to', cell: ({ to }) => to.name },
  { name: 'reason', cell: ({ why }) => why },
]

export const rebalance = defineCommand({
  command: 'rebalance',
  describe: 'List or move units that fit better on another machine',
  builder: (yargs) =>
    yargs
      .options({
        ...tableOptions,
        apply: { type: 'boolean', describe: 'Move the units' },
        max: {
          default: 100,
          ...wholeNumber('Maximum number of units to move (default 100)', 1, movesMax),
        },
        'at-once': {
          default: 1,
          ...wholeNumber('Units to move at the same time (default 1)', 1, parallelMovesMax),
        },
      })
      .example([
        ['$0 unit rebalance', ''],
        ['$0 unit rebalance --apply --at-once 5', ''],
      ])
      .epilogue(
        'Without --apply, nothing is changed. Each unit runs on its new machine before it stops on the old ' +
          'one. These units never move: global units, units with Fencing=stop, units with MachineOf=, and units ' +
          'that another unit names in MachineOf=.',
      ),
  handler: async (args) => {
    const { environment, apply, max, json, setExitCode } = args
    const node = openNode(args)
    const response = await node.planRebalance({ max })
    if (!apply) {
      if (json) printJson(environment, response)
      else printMoves(args, response.moves)
      return
    }
    const moved = await moveUnits(args, node, response.moves, args['at-once'])
    if (json) printJson(environment, { moved })
    if (moved.length < response.moves.length) setExitCode(1)
  },
})

function printMoves(args: TableArguments, moves: readonly Move[]): void {
  const { printLines } = args.environment
  if (moves.length === 0) {
    printLines('no unit fits better on another machine\n')
    return
  }
  printTable(args, columns, moves)
  printLines([
    `${countText(moves.length, 'unit')} would move`,
    'next: jangada unit rebalance --apply',
  ])
}

interface MovedUnit {
  readonly unit: string
  readonly from: string
  readonly to: string
}

/** Moves the units, at most `parallelMoves` at the same time. Resolves with the units that have moved. */
async function moveUnits(
  { environment, json }: GlobalArguments,
  node: NodeClient,
  moves: readonly Move[],
  parallelMoves: number,
): Promise<MovedUnit[]> {
  const moved: MovedUnit[] = []
  const waiting = [...moves]
  const moveNext = async (): Promise<void> => {
    for (let move = waiting.shift(); move !== undefined; move = waiting.shift()) {
      if (environment.signal.aborted) return
      const result = await tryToMove(environment, node, move.unit)
      if (result === undefined) continue
      moved.push(result)
      if (!json)
        environment.printLines(`${result.unit} moved from ${result.from} to ${result.to}\n`)
    }
  }
  await Promise.all(Array.from({ length: parallelMoves }, moveNext))
  return moved
}

/**
 * Moves a unit. If the unit is no longer allowed to move, or no longer exists, this is reported and the other units
 * still move.
 */
async function tryToMove(
  environment: CommandEnvironment,
  node: NodeClient,
  unit: string,
): Promise<MovedUnit | undefined> {
  try {
    return await moveUnit(environment, node, unit)
  } catch (error) {
    if (!isJangadaError(error, 'JGD_CONFLICT') && !isJangadaError(error, 'JGD_UNIT_UNKNOWN'))
      throw error
    environment.stderr(`${unit} did not move: ${error.message}\n`)
    return undefined
  }
}

async function moveUnit(
  environment: CommandEnvironment,
  node: NodeClient,
  unit: string,
): Promise<MovedUnit | undefined> {
  const { from, forMs: timeoutMs } = await node.moveUnit(unit)
  const deadlineMs = environment.monotonicMs() + timeoutMs
  while (!environment.signal.aborted && environment.monotonicMs() < deadlineMs) {
    const { units } = await node.listUnits()
    const rows = units.filter(({ name, machine }) => name === unit && machine !== null)
    const hasLeft = !rows.some(({ machine }) => machine === from.id)
    const replacement = rows.find((row) => row.machine !== from.id && isActive(row))
    if (hasLeft && replacement !== undefined) {
      return { unit, from: from.name, to: replacement.machineName ?? replacement.machine ?? '' }
    }
    await environment.sleep(pollMs)
  }
  environment.stderr(
    environment.signal.aborted
      ? [`interrupted; the move of ${unit} continues`, `next: jangada status ${unit}`]
      : [`${unit} did not move: no other machine took it`, `next: jangada why ${unit}`],
  )
  return undefined
}
