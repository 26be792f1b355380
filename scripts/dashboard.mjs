/** Bundles the dashboard's script and style sheet into `.cache/static/dashboard`. Runs on the pinned Node. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { build } from 'esbuild'
import { dashboardContentsFile } from './lib/dashboard.mjs'
import { inRoot, root } from './lib/project.mjs'
import { packSite } from './lib/static-files.mjs'

const { outputFiles, metafile } = await build({
  absWorkingDir: root,
  entryPoints: ['browser/main.ts', 'style.css'].map((file) => ({
    in: `src/dashboard/${file}`,
    out: 'dashboard',
  })),
  outdir: 'assets',
  bundle: true,
  minify: true,
  format: 'esm',
  target: ['chrome122', 'firefox128', 'safari17'],
  metafile: true,
  write: false,
})
const files = new Map(outputFiles.map((file) => [path.basename(file.path), file.contents]))
packSite('dashboard', files.set('icon.svg', readFileSync(inRoot('src/dashboard/icon.svg'))))
mkdirSync(path.dirname(dashboardContentsFile), { recursive: true })
writeFileSync(dashboardContentsFile, JSON.stringify(metafile))
