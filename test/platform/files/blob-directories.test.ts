import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { copyName } from '../../../src/base/units/blobs.ts'
import { blobDirectories } from '../../../src/platform/files/blob-directories.ts'
import { type TarEntry, tarOf } from './tar-archives.ts'

const digest = 'a'.repeat(64)
const top: TarEntry = { name: 'content', type: 'directory' }
const file: TarEntry = { name: 'content/a.txt', text: 'hello' }

function setUp(t: Test, reservedBytes = 0) {
  const root = t.testdir({ files: {} })
  const directories = blobDirectories(path.join(root, 'files'), reservedBytes)
  const names = (): string[] => readdirSync(root, { recursive: true, encoding: 'utf8' })
  return { directories, names, fileAt: path.join(directories.pathOf(digest), 'a.txt') }
}

t.test(
  'a blob (a tar archive) is unpacked without special mode bits, and removed again',
  async (t) => {
    const { directories, names, fileAt } = setUp(t)
    await directories.unpack(digest, tarOf({ name: 'origin' }, top, { ...file, mode: 0o1750 }))
    t.same(await directories.list(), [digest])
    t.same([readFileSync(fileAt, 'utf8'), statSync(fileAt).mode & 0o7777], ['hello', 0o750])
    t.ok(await directories.removeUnchanged(digest))
    t.same(names(), ['files'])
  },
)

t.test('the copy for privileged units has its own files', async (t) => {
  const { directories, fileAt } = setUp(t)
  const privileged = copyName(digest, true)
  for (const copy of [digest, privileged]) await directories.unpack(copy, tarOf(top, file))
  t.same((await directories.list()).toSorted(), [digest, privileged])
  writeFileSync(fileAt, 'changed')
  t.equal(readFileSync(path.join(directories.pathOf(privileged), 'a.txt'), 'utf8'), 'hello')
  t.ok(await directories.removeUnchanged(privileged))
})

t.test('a blob that a crash left half unpacked is removed after the restart', async (t) => {
  const complete = 'b'.repeat(64)
  const root = t.testdir({ [`${digest}.part`]: { content: { 'a.txt': 'hel' } }, [complete]: {} })
  t.same(await blobDirectories(root).list(), [complete])
  t.same(readdirSync(root), [complete])
})

t.test('blobs can be listed while one is being unpacked', async (t) => {
  const { directories } = setUp(t)
  async function* archive(): AsyncGenerator<Uint8Array> {
    t.same(await directories.list(), [])
    yield* tarOf(top, file)
  }
  await directories.unpack(digest, archive())
  t.same(await directories.list(), [digest])
})

t.test('a blob is kept if a container has written to it', async (t) => {
  const { directories, fileAt } = setUp(t)
  await directories.unpack(digest, tarOf(top, file))
  // File timestamps have a granularity of a few milliseconds.
  const unpackedMs = statSync(path.join(fileAt, '../../unpacked')).ctimeMs
  do writeFileSync(fileAt, 'data')
  while (statSync(fileAt).ctimeMs <= unpackedMs)
  t.notOk(await directories.removeUnchanged(digest))
  t.equal(readFileSync(fileAt, 'utf8'), 'data')
})

t.test(
  'an archive that is not a plain file tree is refused and leaves nothing behind',
  async (t) => {
    const { directories, names } = setUp(t)
    const link = { type: 'symlink', linkname: '.' } as const
    const archives: Record<string, TarEntry[]> = {
      'no files': [{ name: 'origin' }],
      'a file beside the content': [top, { name: 'other' }],
      'a path that is not normalized': [top, { name: 'content/./a.txt' }],
      'a link as the content': [{ name: 'content', ...link }],
      'a file below a link': [top, { name: 'content/here', ...link }, { name: 'content/here/a' }],
      'a hard link': [top, file, { name: 'content/b', type: 'link', linkname: file.name }],
      'a name twice': [top, file, file],
    }
    for (const [what, entries] of Object.entries(archives)) {
      await t.rejects(
        directories.unpack(digest, tarOf(...entries)),
        { code: 'JGD_BAD_REQUEST' },
        what,
      )
      t.same(names(), ['files'])
    }
  },
)

t.test('a blob does not take the space that the Raft log needs', async (t) => {
  const { directories, names } = setUp(t, Number.MAX_SAFE_INTEGER)
  await t.rejects(directories.unpack(digest, tarOf(top, file)), { code: 'JGD_DISK_FULL' })
  t.same(names(), ['files'])
})
