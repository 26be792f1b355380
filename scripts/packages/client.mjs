/**
 * Builds the npm package of the client: the command line without the node, as one JavaScript file for any Node 26. It has
 * no native code, no dependencies and no install scripts.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import esbuild from 'esbuild'
import { pack } from 'tar-stream'
import { documentationFiles } from '../../src/tools/cli/docs-pages.ts'
import { withoutMachineModules } from '../lib/without-modules.mjs'
import { inRoot, root } from '../lib/project.mjs'
import { packageDirectories } from '../lib/sbom.mjs'
import { readChangelog } from './deb.mjs'
import { licenseText } from './licenses.mjs'

const read = (file) => readFileSync(inRoot(file), 'utf8')
const { name, version, license } = JSON.parse(read('package.json'))

/** Two directories deep, like `src/platform/assets.ts`, so that it finds `docs` as it does in a checkout. */
const program = 'dist/bin/jangada.cjs'

const manifest = {
  name,
  version,
  description: 'The command line of Jangada, a cluster manager for containers',
  license,
  bin: { jangada: program },
  engines: { node: '>=26' },
  // The paths of Compose projects, and the checks of file names from containers, assume POSIX. WSL counts as Linux.
  os: ['!win32'],
}

async function bundleClient() {
  const { outputFiles, metafile } = await esbuild.build({
    entryPoints: ['./src/main.ts'],
    absWorkingDir: root,
    outfile: program,
    write: false,
    metafile: true,
    bundle: true,
    platform: 'node',
    format: 'cjs',
    target: 'node26',
    minifyWhitespace: true,
    lineLimit: 160,
    legalComments: 'none',
    logLevel: 'warning',
    alias: { 'string-width': './scripts/lib/string-width.mjs' },
    define: {
      JANGADA_VERSION: JSON.stringify(version),
      'import.meta.url': '__fileUrl',
      'import.meta.dirname': '__dirname',
    },
    banner: {
      js: `#!/usr/bin/env node\n'use strict';const __fileUrl=require('node:url').pathToFileURL(__filename).href;`,
    },
    plugins: [withoutMachineModules],
  })
  return {
    code: outputFiles[0].text,
    packages: packageDirectories(Object.values(metafile.outputs)),
  }
}

/** Writes the package into `directory`, and resolves with its path. */
export async function buildClient(directory) {
  const { code, packages } = await bundleClient()
  const pages = documentationFiles.values()
  const files = {
    'package.json': `${JSON.stringify(manifest, undefined, 2)}\n`,
    [program]: code,
    'THIRD-PARTY-LICENSES': licenseText(packages),
    ...Object.fromEntries(['LICENSE', 'README.md', ...pages].map((file) => [file, read(file)])),
  }
  const archive = pack()
  const mtime = readChangelog().date
  for (const [file, content] of Object.entries(files)) {
    const mode = file === program ? 0o755 : 0o644
    archive.entry({ name: `package/${file}`, mode, mtime }, content)
  }
  archive.finalize()
  const output = path.join(directory, `${name}-${version}.tgz`)
  writeFileSync(output, gzipSync(await buffer(archive), { level: 9 }))
  return output
}
