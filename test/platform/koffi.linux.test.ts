import { spawnSync } from 'node:child_process'
import { truncateSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'

const script = `
  import { loadKoffi } from '${import.meta.resolve('../../src/platform/koffi.ts')}'
  console.log(loadKoffi(process.argv[1]).load(null).func('int abs(int)')(-7).toString())`

/** Calls the C library in a new process. A limit of 0 for the size of files stands in for a full disk. */
function callLibrary(directory: string, disk: 'full' | 'has space'): string {
  const limit = disk === 'full' ? 'ulimit -f 0; ' : ''
  const node = [process.execPath, '--input-type=module', '--eval', script, directory]
  return spawnSync('sh', ['-c', `${limit}exec "$@"`, 'sh', ...node], { encoding: 'utf8' }).stdout
}

t.test('only the first start needs space on the disk', async (t) => {
  const directory = t.testdir()
  t.equal(callLibrary(directory, 'full'), '')
  t.equal(callLibrary(directory, 'has space'), '7\n')
  t.equal(callLibrary(directory, 'full'), '7\n')
})

t.test('a file that is incomplete, or from another release, is replaced', async (t) => {
  const directory = t.testdir()
  callLibrary(directory, 'has space')
  truncateSync(path.join(directory, 'koffi.node'), 10)
  t.equal(callLibrary(directory, 'has space'), '7\n')
})
