import { spawnSync } from 'node:child_process'
import { copyFileSync } from 'node:fs'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import t from 'tap'

const library = pathToFileURL(path.join(import.meta.dirname, '../../scripts/lib/unwind-index.mjs'))
const { removeUnwindIndex } = (await import(library.href)) as {
  readonly removeUnwindIndex: (file: string) => void
}

/** The names in the native stack that `node` prints when it aborts. */
function nativeStackOf(node: string): string[] {
  const script = 'ulimit -c 0; exec "$0" --eval "process.abort()"'
  const { stderr } = spawnSync('sh', ['-c', script, node], { encoding: 'utf8' })
  return Array.from(stderr.matchAll(/^ *\d+: 0x[0-9a-f]+ (.*)\[/gm), ([, name = '']) => name)
}

t.test('without the index, a crash prints the same native stack', async (t) => {
  const node = path.join(t.testdir(), 'node')
  copyFileSync(process.execPath, node)
  const before = nativeStackOf(node)
  t.ok(before.length > 0)
  removeUnwindIndex(node)
  t.same(nativeStackOf(node), before)
  t.throws(() => removeUnwindIndex(node), 'an index of another form fails the build')
})
