import { Readable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import { extract } from 'tar-stream'
import { withoutImageNames } from '../../../src/platform/docker/archives.ts'
import { type TarEntry, tarOf } from '../files/tar-archives.ts'

const a = 'a'.repeat(64)
const b = 'b'.repeat(64)
const image = { Config: `${a}.json`, Layers: [`${a}/layer.tar`, `blobs/sha256/${b}`] }
const manifestOf = (...images: readonly object[]): TarEntry => ({
  name: 'manifest.json',
  text: JSON.stringify(images),
})

/** The contents and link targets of the entries that reach the engine, by entry name. */
async function filter(archive: AsyncIterable<Uint8Array>): Promise<Record<string, string>> {
  const entries = extract()
  entries.end(await buffer(withoutImageNames(archive)))
  const found: Record<string, string> = {}
  for await (const entry of entries) {
    found[entry.header.name] = (await text(Readable.from(entry))) || (entry.header.linkname ?? '')
  }
  return found
}

t.test('the engine gets the layers and the configuration of an image, but no tags', async (t) => {
  const archive = tarOf(
    { name: `${a}.json`, text: '{}' },
    { name: `${a}/layer.tar`, text: 'one' },
    { name: `${b}/layer.tar`, type: 'symlink', linkname: `../${a}/layer.tar` },
    { name: `blobs/sha256/${a}`, type: 'symlink', linkname: '../../index.json' },
    { name: `blobs/sha256/${b}`, text: 'two' },
    ...['index.json', 'oci-layout', 'repositories'].map((name) => ({ name, text: 'web:1' })),
    manifestOf({ ...image, RepoTags: ['web:1'] }),
  )
  t.strictSame(await filter(archive), {
    [`${a}.json`]: '{}',
    [`${a}/layer.tar`]: 'one',
    [`${b}/layer.tar`]: `../${a}/layer.tar`,
    [`blobs/sha256/${b}`]: 'two',
    'manifest.json': JSON.stringify([image]),
  })
})

t.test('an archive is refused unless it holds exactly one image', async (t) => {
  for (const entry of [
    { name: 'content' },
    { name: 'manifest.json', text: 'no JSON' },
    manifestOf(),
    manifestOf(image, image),
    manifestOf({ ...image, Config: 'other.json' }),
  ]) {
    await t.rejects(filter(tarOf(entry)), { code: 'JGD_IMAGE_PULL' })
  }
})

t.test('an archive that lacks a part of its image is refused', async (t) => {
  const parts = [image.Config, ...image.Layers].map((name) => ({ name, text: 'content' }))
  for (const missing of parts) {
    const others = parts.filter((part) => part !== missing)
    await t.rejects(filter(tarOf(...others, manifestOf(image))), { code: 'JGD_IMAGE_MISSING' })
  }
})

t.test('an error from the source is propagated, even in the middle of a layer', async (t) => {
  const layer = { name: `${a}/layer.tar`, text: 'x'.repeat(5000) }
  const bytes = await buffer(tarOf(manifestOf(image), layer))
  for (const end of [0, 4000, bytes.length]) {
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield bytes.subarray(0, end)
      throw new Error('the member is gone')
    }
    await t.rejects(filter(broken()), { message: 'the member is gone' })
  }
})

t.test('an engine that stops reading before the manifest does not end the process', async (t) => {
  const Layers = Array.from({ length: 1000 }, () => `${a}/layer.tar`)
  const parts = [image.Config, `${a}/layer.tar`].map((name) => ({ name, text: 'content' }))
  const chunks = withoutImageNames(tarOf(...parts, manifestOf({ ...image, Layers })))
  await chunks.next()
  // Meanwhile, the manifest fills the buffer.
  await setImmediate()
  await t.resolves(chunks.return(undefined))
  await setImmediate()
})
