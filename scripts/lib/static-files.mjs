/**
 * Packs the files of a site, such as the documentation, for the binary. `src/platform/static-files.ts` reads them.
 *
 * `.cache/static/SITE` has `content.zst` with all files concatenated, and `index.json` with the type, the digest and
 * the byte range of each. The files are compressed together, because the pages share their menu, and `search.json`
 * repeats their text. Compressed one by one, the documentation's text is more than twice as large.
 */
import { createHash } from 'node:crypto'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import zlib from 'node:zlib'
import { filesUnder, inRoot } from './project.mjs'

const text = (type) => `${type}; charset=utf-8`
const types = {
  '.css': text('text/css'),
  '.html': text('text/html'),
  '.js': text('text/javascript'),
  '.json': text('application/json'),
  '.png': 'image/png',
  '.svg': 'image/svg+xml',
  '.webp': 'image/webp',
}

export const siteDirectory = (site) => inRoot('.cache/static', site)

/**
 * Replaces the files of `site`. `files` is a Map from relative paths to strings or bytes. Run this on the pinned Node,
 * because other versions give other bytes.
 */
export function packSite(site, files) {
  const directory = siteDirectory(site)
  rmSync(directory, { recursive: true, force: true })
  mkdirSync(directory, { recursive: true })
  const index = {}
  const contents = []
  let start = 0
  for (const name of [...files.keys()].sort()) {
    const content = Buffer.from(files.get(name))
    index[name] = {
      type: types[path.extname(name)] ?? text('text/plain'),
      digest: createHash('sha256').update(content).digest('hex').slice(0, 16),
      start,
      end: start + content.length,
    }
    contents.push(content)
    start += content.length
  }
  const params = { [zlib.constants.ZSTD_c_compressionLevel]: 19 }
  const packed = zlib.zstdCompressSync(Buffer.concat(contents), { params })
  writeFileSync(path.join(directory, 'content.zst'), packed)
  writeFileSync(path.join(directory, 'index.json'), JSON.stringify(index))
}

/** Maps the name that each packed file of `site` has in the binary to its path on this computer. */
export const staticAssets = (site) =>
  Object.fromEntries(
    filesUnder(siteDirectory(site)).map((file) => [path.relative(inRoot('.cache'), file), file]),
  )
