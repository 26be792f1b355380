/**
 * Measures `jangada ps` on a node, from the start of the process to its end. With `--baseline`, `jangada units` of the
 * other build takes turns with it, on a cluster of its own.
 */
import { jangadaPath } from '../../rack/cluster.ts'
import { examplesDirectory } from '../../rack/demo/expected-state.ts'
import type { Rack } from '../../rack/rack.ts'
import { earlierBinary, withCurrentGrammar } from './baseline.ts'
import { type Figure, median, singleFigure } from './figures.ts'
import { withRack } from './rack.ts'

export interface CommandOptions {
  readonly calls: number
  readonly baseline: string | undefined
}

const ratioGoal = 0.5

const startUnits = (rack: Rack): Promise<string> =>
  rack.sh('n1', [jangadaPath, 'start', `${examplesDirectory}/hello@.service`, 'hello@{1..10}'])

/** The host's shell takes the time, because entering the host takes longer than the command. */
async function millisecondsOf(rack: Rack, ...command: readonly string[]): Promise<number> {
  const script = 'a=$EPOCHREALTIME; "$@" >/dev/null && echo $((${EPOCHREALTIME/./} - ${a/./}))'
  return Number(await rack.sh('n1', ['bash', '-c', script, 'bash', ...command])) / 1000
}

async function takeTurns(
  calls: number,
  commands: Readonly<Record<string, () => Promise<number>>>,
): Promise<Figure[]> {
  const series = Object.entries(commands).map(([name, run]) => ({
    name,
    run,
    samples: [] as number[],
  }))
  for (let call = 0; call < calls; call += 1) {
    for (const { run, samples } of series) samples.push(await run())
  }
  return series.map(({ name, samples }) => ({
    ...singleFigure(name, 'ms', median(samples)),
    samples,
  }))
}

export const benchCommand = ({ calls, baseline }: CommandOptions): Promise<Figure[]> =>
  withRack({ hosts: 1 }, async (rack) => {
    await startUnits(rack)
    const own = {
      'jangada ps': () => millisecondsOf(rack, jangadaPath, 'ps'),
      'jangada --version, which only starts Node.js': () =>
        millisecondsOf(rack, jangadaPath, '--version'),
    }
    if (baseline === undefined) return takeTurns(calls, own)
    const program = (await withCurrentGrammar(baseline)) === baseline ? jangadaPath : earlierBinary
    return withRack({ hosts: 1, binary: baseline }, async (other) => {
      await startUnits(other)
      const units = () => millisecondsOf(other, program, 'units')
      const figures = await takeTurns(calls, { ...own, 'jangada units: baseline': units })
      const ratio = figures[0]!.value / figures[2]!.value
      return [...figures, singleFigure('jangada ps: ratio to the baseline', 'x', ratio, ratioGoal)]
    })
  })
