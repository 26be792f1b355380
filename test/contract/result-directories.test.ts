/** Tests that every implementation of `ports/ResultDirectories` must pass. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, statSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { fromUtf8 } from '../../src/base/encoding/bytes.ts'
import { jobLimits } from '../../src/base/units/jobs.ts'
import { resultDirectories } from '../../src/platform/files/result-directories.ts'
import type { ResultDirectories } from '../../src/ports/files/result-directories.ts'
import { SimulatedResultDirectories } from '../sim/ports/engine/result-directories.ts'

/** Writes a file in the same way as a container that has mounted `directory`. */
type Write = (directory: string, name: string, text: string) => void

const contentOf = async (directories: ResultDirectories, name: string) =>
  (await directories.read(name))?.map((file) => `${file.name}: ${fromUtf8(file.bytes)}`)

async function contract(t: Test, directories: ResultDirectories, write: Write): Promise<void> {
  t.same(await directories.list(), [])
  const directory = await directories.create('a1')
  write(directory, 'z', '1')
  write(directory, '7/times.json', '2')
  t.same(await contentOf(directories, 'a1'), ['7/times.json: 2', 'z: 1'])
  t.equal(await directories.isTooLarge('a1'), false)
  write(directory, 'large', 'x'.repeat(jobLimits.resultBytes - 1))
  t.same([await directories.isTooLarge('a1'), await directories.read('a1')], [true, undefined])
  await directories.create('a1')
  t.same(await directories.read('a1'), [], 'another run begins with an empty directory')
  t.same(await directories.list(), ['a1'])
  await directories.remove('a1')
  await directories.remove('a1')
  await t.rejects(directories.read('a1'), /ENOENT/)
}

t.test('the simulated directories', (t) => {
  const directories = new SimulatedResultDirectories()
  return contract(t, directories, (Source, name, text) => {
    const Mounts = [{ Type: 'bind', Source, Target: '/results' } as const]
    directories.write({ HostConfig: { Mounts } }, `/results/${name}`, text)
  })
})

t.test('real directories', (t) =>
  contract(t, resultDirectories(path.join(t.testdir(), 'results')), (directory, name, text) => {
    mkdirSync(path.dirname(path.join(directory, name)), { recursive: true })
    writeFileSync(path.join(directory, name), text)
  }),
)

t.test('links and pipes are not read, and a sparse file counts at its full length', async (t) => {
  const top = t.testdir({ 'of-the-machine': { file: 'not a result' } })
  const directories = resultDirectories(path.join(top, 'results'))
  const directory = await directories.create('b2')
  const modeOf = (name: string): number => statSync(name).mode & 0o777
  t.same([modeOf(directory), modeOf(path.dirname(directory))], [0o777, 0o700])
  symlinkSync(path.join(top, 'of-the-machine/file'), path.join(directory, 'file'))
  symlinkSync(path.join(top, 'of-the-machine'), path.join(directory, 'directory'))
  execFileSync('mkfifo', [path.join(directory, 'pipe')])
  t.same(await directories.read('b2'), [])
  writeFileSync(Buffer.from(`${directory}/\xff`, 'latin1'), '')
  t.ok(await directories.isTooLarge('b2'), 'a name that is not UTF-8 cannot hide a file')
  await directories.create('b2')
  writeFileSync(path.join(directory, 'sparse'), '')
  truncateSync(path.join(directory, 'sparse'), 2 ** 32)
  t.equal(await directories.read('b2'), undefined)
  await directories.remove('b2')
  t.ok(statSync(path.join(top, 'of-the-machine/file')))
})
