/**
 * Packs the files of a site, such as the documentation, for the binary. `src/platform/static-files.ts` reads them.
 *
 * `.cache/static/SITE` has each file as `PATH.gz`, and `index.json` with the type and the digest of each. The format is
 * gzip, because browsers accept no other compression over plain HTTP.
 */
import { createHash } from 'node:crypto'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { gzipSync } from 'node:zlib'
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
 * because other versions of zlib give other bytes.
 */
export function packSite(site, files) {
  const directory = siteDirectory(site)
  rmSync(directory, { recursive: true, force: true })
  const index = {}
  for (const name of [...files.keys()].sort()) {
    const content = files.get(name)
    const file = path.join(directory, `${name}.gz`)
    mkdirSync(path.dirname(file), { recursive: true })
    writeFileSync(file, gzipSync(content, { level: 9 }))
    index[name] = {
      type: types[path.extname(name)] ?? text('text/plain'),
      digest: createHash('sha256').update(content).digest('hex').slice(0, 16),
    }
  }
  writeFileSync(path.join(directory, 'index.json'), JSON.stringify(index))
}

/** Maps the name that each packed file of `site` has in the binary to its path on this computer. */
export const staticAssets = (site) =>
  Object.fromEntries(
    filesUnder(siteDirectory(site)).map((file) => [path.relative(inRoot('.cache'), file), file]),
  )
