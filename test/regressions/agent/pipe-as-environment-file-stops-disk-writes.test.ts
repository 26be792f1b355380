import { spawnSync } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { systemHost } from '../../../src/platform/host/host.ts'

/** The number of concurrent reads: more than libuv's four I/O threads. */
const readers = 8

/**
 * `--env-file` may name any file on the machine. Each attempt to read a pipe without a writer blocked one of
 * libuv's four threads until the process ended. Once all four were blocked, writes to the Raft log were no longer
 * synced.
 */
t.test('a unit whose environment file is a pipe does not stop disk writes', async (t) => {
  const directory = t.testdir()
  const pipe = path.join(directory, 'pipe')
  t.equal(spawnSync('mkfifo', [pipe]).status, 0)
  const host = systemHost()
  const reading = Array.from({ length: readers }, () => host.readTextFile(pipe, 1000))
  const refused = Promise.all(
    reading.map((read) =>
      t.rejects(read, { code: 'JGD_NOT_FOUND', message: /pipe .*not a regular file/ }),
    ),
  )
  const file = path.join(directory, 'log')
  await writeFile(file, 'an entry')
  t.equal(await readFile(file, 'utf8'), 'an entry')
  await refused
  t.equal(await host.readTextFile(file, 1000), 'an entry', 'a regular file is still read')
})
