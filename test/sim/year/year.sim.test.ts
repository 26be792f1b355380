/** The first days of `npm run test:long -- year`, and whether its checks can fail. */
import { execFile } from 'node:child_process'
import path from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'

t.setTimeout(600_000)

t.test('three days pass, and planted leaks and lapsed certificates are found', async (t) => {
  // It needs its own process, because it changes modules as they load, and takes snapshots of the heap.
  const script = path.join(import.meta.dirname, 'few-days.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [script])
  const { grown, lapsed } = JSON.parse(stdout) as { grown: string[]; lapsed: string[] }
  t.match(grown.join('\n'), /number of records \/jangada\/planted\//)
  t.match(grown.join('\n'), /number of files planted-/)
  t.match(grown.join('\n'), /bytes of memory KnownMachines\.listeners/)
  t.match(lapsed.join('\n'), /certificate of m1 /)
  t.match(lapsed.join('\n'), /certificate of shop\.jangada\.dev /)
})

t.test('a combined signal counts as memory only while something keeps it', async (t) => {
  const script = path.join(import.meta.dirname, 'combined-signals.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [script])
  const { dropped, waiting } = JSON.parse(stdout) as { dropped: number; waiting: number }
  t.ok(dropped < 1000, `${dropped} bytes for those that were dropped`)
  t.ok(waiting > 10_000, `${waiting} bytes for those with a listener`)
})
