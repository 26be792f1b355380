import { chmodSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { Readable } from 'node:stream'
import t from 'tap'
import { extract } from 'tar-stream'
import { type BlobSource, dockerfileEntry } from '../../../src/base/units/blobs.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'

const files = projectFiles()

/** The names in the archive, with the target of each symbolic link. */
async function namesIn(source: BlobSource): Promise<string[]> {
  const names: string[] = []
  for await (const entry of Readable.from((await files.pack(source)).archive()).pipe(extract())) {
    const { name, linkname } = entry.header
    names.push(linkname ? `${name} -> ${linkname}` : name)
    entry.resume()
  }
  return names
}

t.test('the digest depends on content, mode and origin, not on path or mtime', async (t) => {
  const top = t.testdir({ one: { a: 'a', b: { c: 'c' } }, two: { b: { c: 'c' }, a: 'a' } })
  const digestOf = async (name: string, origin = 'shop ./conf'): Promise<string> =>
    (await files.pack({ kind: 'path', origin, path: path.join(top, name) })).digest()
  const first = await digestOf('one')
  const file = path.join(top, 'two/b/c')
  utimesSync(file, 1000, 1000)
  t.equal(await digestOf('two'), first)
  t.not(await digestOf('two', 'blog ./conf'), first)
  writeFileSync(file, 'd')
  const changed = await digestOf('two')
  t.not(changed, first)
  chmodSync(file, 0o755)
  t.not(await digestOf('two'), changed)
})

t.test('a mount keeps symbolic links, and does not follow them', async (t) => {
  const top = t.testdir({
    conf: { link: t.fixture('symlink', '../private') },
    private: { key: '' },
  })
  t.same(await namesIn({ kind: 'path', origin: 'a', path: path.join(top, 'conf') }), [
    'origin',
    'content',
    'content/link -> ../private',
  ])
})

t.test('a build excludes the files that match .dockerignore', async (t) => {
  const top = t.testdir({ 'a.log': '', dist: { app: { 'b.log': '' }, map: '' }, main: '' })
  for (const [ignore, names] of [
    ['*.log', 'dist dist/app dist/app/b.log dist/map main'],
    ['# note\n**/*.log\n/dist/map', 'dist dist/app main'],
    ['*\n!main', 'main'],
    ['*\n!dist/app', 'dist dist/app dist/app/b.log'],
    ['*\n!*/map', 'dist dist/map'],
    ['*\n!**/b.log', 'dist dist/app dist/app/b.log'],
  ] as const) {
    const found = await namesIn({ kind: 'build', path: top, dockerfile: 'FROM a', ignore })
    t.equal(found.join(' '), `${dockerfileEntry} ${names}`, ignore)
  }
})

t.test('a build skips an ignored directory if no "!" pattern can match inside it', async (t) => {
  const top = t.testdir({ data: {}, main: '' })
  // The name is not valid UTF-8, so Node cannot open the file. Unlike a permission error, this affects root too.
  const unreadable = Buffer.concat([Buffer.from(`${top}/data/`), Buffer.of(0xff)])
  writeFileSync(unreadable, '')
  const source = { kind: 'build', path: top, dockerfile: '' } as const
  try {
    await t.rejects(namesIn({ ...source, ignore: '' }), { code: 'JGD_USAGE' })
    t.same(await namesIn({ ...source, ignore: 'data\n!main' }), [dockerfileEntry, 'main'])
  } finally {
    rmSync(unreadable)
  }
})
