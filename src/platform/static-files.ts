/**
 * Reads the sites that `scripts/lib/static-files.mjs` has packed. A site costs no memory until a client asks for it, and
 * then its compressed files are views of the executable.
 */
import { gunzipSync } from 'node:zlib'
import { fromUtf8 } from '../base/bytes.ts'
import type { StaticFile, StaticFiles } from '../ports/static-files.ts'
import { embeddedAsset } from './assets.ts'

type SiteIndex = Readonly<Record<string, Pick<StaticFile, 'type' | 'digest'>>>

export function embeddedStaticFiles(readAsset = embeddedAsset): StaticFiles {
  const sites = new Map<string, ReadonlyMap<string, StaticFile>>()

  function openSite(site: string): ReadonlyMap<string, StaticFile> {
    const index = JSON.parse(fromUtf8(readAsset(`static/${site}/index.json`))) as SiteIndex
    const files = new Map<string, StaticFile>()
    for (const [path, { type, digest }] of Object.entries(index)) {
      const gzipped = (): Uint8Array => readAsset(`static/${site}/${path}.gz`)
      // The content is kept, so that clients without gzip cannot keep the node busy. The site's size is the bound.
      let content: Uint8Array | undefined
      files.set(path, { type, digest, gzipped, plain: () => (content ??= gunzipSync(gzipped())) })
    }
    sites.set(site, files)
    return files
  }

  return { find: (site, path) => (sites.get(site) ?? openSite(site)).get(path) }
}
