import t from 'tap'
import { Progress, type WaitArguments } from '../../../../src/tools/cli/compose/wait.ts'

function printedFor(states: readonly string[]): string[] {
  const printed: string[] = []
  const stderr = (line: string): void => void printed.push(line.slice('web-1: '.length, -1))
  const progress = new Progress({ environment: { monotonicMs: () => 0, stderr } } as WaitArguments)
  for (const state of states) progress.show([`web-1: ${state}`])
  return printed
}

t.test('the progress shows a recovery, but not each round of a restart loop', async (t) => {
  const recovery = ['running', 'exited (1)', 'running']
  t.same(printedFor(recovery), recovery)
  t.same(printedFor([...recovery, 'exited (2)', 'running', 'exited (1)', 'running']), recovery)
})
