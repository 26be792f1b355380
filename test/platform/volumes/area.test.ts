import { mkdir, realpath, writeFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { runOrThrow } from '../../../rack/processes/processes.ts'
import { confinement } from '../../../src/platform/volumes/area.ts'

await t.test('a confined program sees only the named directories of the pool', async (t) => {
  const home = await realpath(t.testdir())
  const visible = ['snapshots/a_1/file', 'snapshots/a_2/file', 'tmp/new/file']
  const hidden = ['snapshots/b_1/file', 'tmp/other/file', 'trees/a/file', 'aside/a/file', '../file']
  const pool = path.join(home, 'a pool')
  for (const file of [...visible, ...hidden].map((each) => path.join(pool, each))) {
    await mkdir(path.dirname(file), { recursive: true })
    await writeFile(file, '')
  }
  const find = 'find / ( -path /usr -o -path /*bin -o -path /lib* ) -prune -o -type f -print'
  const confined = ['unshare', '-m', 'sh', '-ec', confinement, 'sh', pool, 'tmp/new snapshots/a_*']
  const found = await runOrThrow([...confined, ...find.split(' ')])
  t.same(
    found.trim().split('\n').toSorted(),
    visible.map((each) => path.join(pool, each)),
  )
})
