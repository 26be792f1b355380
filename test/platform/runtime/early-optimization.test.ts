import { spawnSync } from 'node:child_process'
import t from 'tap'
import {
  busyOperationsPerSecond,
  EarlyOptimization,
} from '../../../src/platform/runtime/early-optimization.ts'

function flagsAfter(totals: readonly number[]): string[] {
  const flags: string[] = []
  const optimization = new EarlyOptimization((flag) => flags.push(flag))
  for (const total of totals) optimization.update(total)
  return flags
}

t.test('a node with few operations keeps the defaults, however long its log is', async (t) => {
  t.same(flagsAfter([50_000, 50_040, 50_080, 50_120, 50_160]), [])
})

t.test('a busy node sets each flag once, and this Node.js version accepts the flags', async (t) => {
  const flags = flagsAfter([0, busyOperationsPerSecond, 5 * busyOperationsPerSecond])
  t.equal(new Set(flags).size, flags.length)
  t.ok(flags.length > 0)
  t.equal(spawnSync(process.execPath, [...flags, '-e', '0']).status, 0)
})
