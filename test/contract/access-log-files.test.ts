/** Tests that every implementation of `ports/AccessLogFiles` must pass. */
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir, userInfo } from 'node:os'
import path from 'node:path'
import t, { type Test } from 'tap'
import { fromUtf8 } from '../../src/base/encoding/bytes.ts'
import { directoryAccessLogFiles } from '../../src/platform/files/access-log-files.ts'
import type { AccessLogFiles } from '../../src/ports/files/access-log-files.ts'
import { SimulatedAccessLogFiles } from '../sim/ports/access-log-files.ts'

async function contract(t: Test, files: AccessLogFiles, append: (text: string) => void) {
  t.same(await files.list(), [])
  for (const number of [9, 10, 10]) {
    await files.begin(number, { uid: userInfo().uid, link: 'link' })
    append('abc')
  }
  t.same(await files.list(), [
    { number: 9, bytes: 3 },
    { number: 10, bytes: 6 },
  ])
  t.equal(fromUtf8(await files.read(10, 2, 100)), 'cabc')
  for (const number of [9, 9]) await files.remove(number)
  t.equal((await files.read(9, 0, 1)).length, 0)
  t.same(await files.list(), [{ number: 10, bytes: 6 }])
}

t.test('in a directory', async (t) => {
  const parent = mkdtempSync(path.join(tmpdir(), 'access-log-'))
  t.teardown(() => rmSync(parent, { recursive: true }))
  const files = directoryAccessLogFiles(parent)
  await contract(t, files, (text) => appendFileSync(path.join(files.directory, 'link'), text))
})

t.test('simulated', async (t) => {
  const files = new SimulatedAccessLogFiles()
  await contract(t, files, (text) => files.append(text))
})
