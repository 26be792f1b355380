import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setImmediate, setTimeout } from 'node:timers/promises'
import { zstdDecompressSync } from 'node:zlib'
import t from 'tap'
import { clock, silentLog } from '../../node/api/fixture.ts'
import { createCompressedBinaryCache, compressAndPrune } from '../../../src/daemon/boot/binary.ts'

const neverAborted = new AbortController().signal

t.test('the binary is compressed once for each release in use', async (t) => {
  const directory = t.testdir({ binary: 'the binary' })
  const binary = path.join(directory, 'binary')
  const copies = path.join(directory, 'copies')
  const read = async (sha256: string, keep: readonly string[] = []): Promise<string> => {
    const { size, open } = await compressAndPrune(binary, copies, sha256, keep, neverAborted)
    const parts: Uint8Array[] = []
    for await (const part of open({ start: 0, end: size })) parts.push(part)
    return zstdDecompressSync(Buffer.concat(parts)).toString()
  }
  t.equal(await read('aa'), 'the binary')
  writeFileSync(binary, 'a newer binary')
  t.equal(await read('aa'), 'the binary', 'the copy is reused')
  t.equal(await read('bb'), 'a newer binary')
  t.same(readdirSync(copies), ['bb.zst'], 'the copy of the old release is removed')
  t.equal(await read('cc', ['bb']), 'a newer binary')
  t.same(readdirSync(copies), ['bb.zst', 'cc.zst'], 'another node still runs the release bb')
  t.equal(readFileSync(binary, 'utf8'), 'a newer binary')
})

t.test('a download that is never read opens no file', async (t) => {
  const directory = t.testdir({ binary: 'the binary' })
  const binary = path.join(directory, 'binary')
  const copies = path.join(directory, 'copies')
  const { size, open } = await compressAndPrune(binary, copies, 'aa', [], neverAborted)
  const chunks = open({ start: 0, end: size })
  await setTimeout(50)
  rmSync(copies, { recursive: true })
  await t.rejects(Array.fromAsync(chunks), { code: 'ENOENT' })
})

t.test('a booting machine does not wait for the binary to be compressed', async (t) => {
  const stateDirectory = t.testdir({ binary: Buffer.alloc(1e6, 'the binary') })
  const binary = path.join(stateDirectory, 'binary')
  const options = { stateDirectory, clock, log: silentLog, signal: neverAborted }
  const compressed = createCompressedBinaryCache(() => binary, options)
  t.equal(compressed('aa'), undefined)
  while (compressed('aa') === undefined) await setImmediate()
  t.ok((compressed('aa')?.size ?? 0) < 1e6)
  t.same(readdirSync(path.join(stateDirectory, 'compressed-binary')), ['aa.zst'])
})

t.test('a compression that has failed is repeated later', async (t) => {
  const stateDirectory = t.testdir()
  const binary = path.join(stateDirectory, 'binary')
  const later = Promise.withResolvers<() => void>()
  const after: typeof clock.after = (_ms, fire) => {
    later.resolve(fire)
    return { cancel: () => undefined }
  }
  const options = { stateDirectory, log: silentLog, signal: neverAborted }
  const compressed = createCompressedBinaryCache(() => binary, {
    ...options,
    clock: { ...clock, after },
  })
  t.equal(compressed('aa'), undefined)
  const endPause = await later.promise
  writeFileSync(binary, 'the binary')
  endPause()
  while (compressed('aa') === undefined) await setImmediate()
})

t.test('a node that stops leaves no incomplete copy', async (t) => {
  const directory = t.testdir({ binary: Buffer.alloc(3e6) })
  const node = new AbortController()
  const copy = compressAndPrune(
    path.join(directory, 'binary'),
    directory,
    'aa',
    // Keeps the original, which is in the same directory.
    ['binary'],
    node.signal,
  )
  node.abort()
  await t.rejects(copy, { name: 'AbortError' })
  t.notOk(existsSync(path.join(directory, 'aa.zst')))
})

t.test('a copy that was damaged on the disk cannot be unpacked', async (t) => {
  // Random bytes are stored as they are, so only a checksum can reveal a change.
  const directory = t.testdir({ binary: randomBytes(10_000) })
  const copies = path.join(directory, 'copies')
  await compressAndPrune(path.join(directory, 'binary'), copies, 'aa', [], neverAborted)
  const copy = readFileSync(path.join(copies, 'aa.zst'))
  copy.writeUInt8(copy.readUInt8(5000) ^ 1, 5000)
  t.throws(() => zstdDecompressSync(copy), /checksum/)
})

t.test('compression deduplicates blocks that are 3 MB apart', async (t) => {
  const part = randomBytes(3_000_000)
  const directory = t.testdir({ binary: Buffer.concat([part, part]) })
  const copies = path.join(directory, 'copies')
  const { size } = await compressAndPrune(
    path.join(directory, 'binary'),
    copies,
    'aa',
    [],
    neverAborted,
  )
  t.ok(size < 1.1 * part.length)
})
