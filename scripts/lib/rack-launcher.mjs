/**
 * Writes dist/jangada-rack: a script that runs rack/main.ts on the pinned Node. The rack is a tool for a checkout, so it
 * needs neither a bundle nor a second copy of Node.
 */
import { mkdirSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { inRoot, pinnedNode, root } from './project.mjs'

export const rackLauncher = inRoot('dist/jangada-rack')

/** A copy of `stateRoot` in `rack/names.ts`, for the reason in project.mjs. */
export const racksDirectory = '/var/tmp/jangada-rack'

// The cache saves stripping the types at each start.
// `--` keeps Node from reading options such as --env-file in the arguments of `jangada-rack exec`.
const script = `#!/bin/sh
root=$(dirname "$(readlink -f "$0")")/..
export NODE_COMPILE_CACHE="$root/.cache/compiled"
exec "$root/${path.relative(root, pinnedNode)}" -- "$root/rack/main.ts" "$@"
`

/** Replaces the file by a rename, because the existing script may be running. */
export function writeRackLauncher() {
  const draft = `${rackLauncher}.${process.pid}`
  mkdirSync(path.dirname(draft), { recursive: true })
  writeFileSync(draft, script, { mode: 0o755 })
  renameSync(draft, rackLauncher)
}
