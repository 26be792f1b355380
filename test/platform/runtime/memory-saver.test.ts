import { spawnSync } from 'node:child_process'
import t from 'tap'
import { MemorySaver } from '../../../src/platform/runtime/memory-saver.ts'

t.test('the memory saver mode of V8 is on only while the node is not a Raft member', async (t) => {
  const flags: string[] = []
  const saver = new MemorySaver((flag) => flags.push(flag))
  for (const isMember of [true, false, false, true, true]) saver.update({ isMember })
  t.same(flags, ['--memory-saver-mode', '--no-memory-saver-mode'])
  t.equal(spawnSync(process.execPath, [...flags, '--eval', '0']).status, 0, 'V8 knows the flags')
})
