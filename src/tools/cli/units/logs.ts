import { utf8 } from '../../../base/bytes.ts'
import { defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { type NodeClient, openNode, encodeUrlPart } from '../node-client.ts'
import { text, wholeNumber } from '../options.ts'
import { printJson } from '../output.ts'
import { resolveUnits, unitsPositional } from './unit-names.ts'
import { UnitRuns } from './unit-runs.ts'

export const linesMax = 10_000
/** The maximum length of a buffered partial line, in UTF-16 code units. A longer line is printed in pieces. */
const lineLengthMax = 1024 * 1024

export const logs = defineCommand({
  command: 'logs <units..>',
  aliases: 'journal',
  describe: 'Print the output of units',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options({
        follow: { alias: 'f', type: 'boolean', describe: 'Keep printing new output' },
        previous: {
          alias: 'p',
          type: 'boolean',
          describe: 'Print the output of the previous run, for example after a crash',
        },
        lines: {
          alias: 'n',
          default: 10,
          ...wholeNumber(
            `Lines to print from the end (default 10, at most ${linesMax})`,
            0,
            linesMax,
          ),
        },
        machine: text('Id or name of the machine, if the unit runs on several'),
      })
      .example([
        ['$0 logs -f hello@1', ''],
        ['$0 logs --previous web', 'Why did it restart?'],
      ])
      .epilogue(
        'Works from every machine of the cluster. --follow continues when the unit restarts or moves, until ' +
          'the unit ends or you press Ctrl-C. With --json, --follow prints one object per line.',
      ),
  handler: async (args) => {
    const { environment, follow = false, previous = false, json } = args
    if (follow && previous) throw usageError('--follow and --previous exclude each other')
    const node = openNode(args)
    const names = await resolveUnits(node, args.units)
    const request: LogsRequest = {
      ...args,
      node,
      follow,
      previous,
      isOneOfSeveral: names.length > 1,
    }
    if (!follow) {
      const outputs = await printOutputs(request, names)
      if (json) printJson(environment, names.length > 1 ? { units: outputs } : outputs[0])
      return
    }
    try {
      await Promise.all(names.map((name) => followUnit(request, name)))
    } catch (error) {
      // Ctrl-C is the normal end of --follow.
      if (!environment.signal.aborted) throw error
    }
  },
})

interface LogsRequest extends Pick<GlobalArguments, 'environment' | 'json'> {
  readonly node: NodeClient
  readonly lines: number
  readonly follow: boolean
  readonly previous: boolean
  readonly machine: string | undefined
  readonly isOneOfSeveral: boolean
}

type OutputRequest = Omit<LogsRequest, 'json' | 'isOneOfSeveral'>

function openOutput(
  { node, follow, previous, machine }: OutputRequest,
  unit: string,
  lines: number,
): Promise<AsyncIterable<Uint8Array>> {
  const query = [
    `tail=${lines}`,
    ...(follow ? ['follow=1'] : []),
    ...(previous ? ['previous=1'] : []),
    ...(machine === undefined ? [] : [`machine=${encodeUrlPart(machine)}`]),
  ]
  return node.stream(`/v1/units/${encodeUrlPart(unit)}/logs?${query.join('&')}`)
}

/**
 * Prints the output of one unit after the other. With several units, each output has a heading, as in `tail`.
 * With `--json`, prints nothing and resolves with the outputs.
 */
async function printOutputs(
  request: LogsRequest,
  units: readonly string[],
): Promise<{ readonly unit: string; readonly output: string }[]> {
  const { environment, json, lines, isOneOfSeveral } = request
  const outputs: { readonly unit: string; readonly output: string }[] = []
  for (const [at, unit] of units.entries()) {
    const chunks = await openOutput(request, unit, lines)
    if (json) {
      let output = ''
      for await (const part of decode(chunks)) output += part
      outputs.push({ unit, output })
      continue
    }
    if (isOneOfSeveral) environment.printLines([...(at === 0 ? [] : ['']), `==> ${unit} <==`])
    for await (const chunk of chunks) await environment.stdoutBytes(chunk)
  }
  return outputs
}

/** Follows a unit's output across restarts. With several units, each line begins with the name of its unit. */
async function followUnit(request: LogsRequest, unit: string): Promise<void> {
  const { environment, json, isOneOfSeveral } = request
  if (json || isOneOfSeveral) {
    for await (const line of outputLines(request, unit)) {
      const printed = json ? JSON.stringify({ unit, line }) : `${unit}: ${line}`
      await environment.stdoutBytes(utf8(`${printed}\n`))
    }
    return
  }
  for await (const chunks of outputOfRuns(request, unit)) {
    for await (const chunk of chunks) await environment.stdoutBytes(chunk)
  }
}

/** Yields the output of the unit's current run, and, with `follow`, the output of each later run. */
async function* outputOfRuns(
  request: OutputRequest,
  unit: string,
): AsyncGenerator<AsyncIterable<Uint8Array>> {
  const { node, environment, machine, follow } = request
  const runs = follow ? new UnitRuns(node, environment, unit, machine) : undefined
  await runs?.rememberContainer()
  for (let lines: number | undefined = request.lines; lines !== undefined;) {
    yield await openOutput(request, unit, lines)
    lines = await runs?.next(linesMax)
  }
}

export async function* outputLines(request: OutputRequest, unit: string): AsyncGenerator<string> {
  for await (const chunks of outputOfRuns(request, unit)) yield* splitLines(chunks)
}

async function* decode(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder()
  for await (const chunk of chunks) yield decoder.decode(chunk, { stream: true })
  yield decoder.decode()
}

/** Yields each line without its line end, as soon as the line is complete. */
export async function* splitLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  let rest = ''
  for await (const part of decode(chunks)) {
    const lines = (rest + part).split('\n')
    rest = lines.pop() ?? ''
    yield* lines
    if (rest.length > lineLengthMax) {
      yield rest
      rest = ''
    }
  }
  if (rest !== '') yield rest
}
