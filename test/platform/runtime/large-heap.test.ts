import { execFileSync } from 'node:child_process'
import t from 'tap'
import { largeHeapV8Flags, daemonV8Flags } from '../../../src/platform/runtime/large-heap.ts'

t.test('V8 knows the flags for a large heap', async (t) => {
  // V8 ignores a flag that it does not know.
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })
  for (const flag of [...daemonV8Flags, ...largeHeapV8Flags]) {
    const name = flag.replace('--no-', '--').replace(/=.*/, '')
    t.match(known, new RegExp(`^  ${name} `, 'm'), name)
  }
})
