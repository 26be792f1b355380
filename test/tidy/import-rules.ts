/** The import rules: which folder may import which others. ARCHITECTURE.md describes the folders. */

export interface Rule {
  /** Folders, matched as a path prefix: `core` includes every folder below it. */
  readonly folders: readonly string[]
  /** `node:*` stands for all built-in modules of Node.js. */
  readonly packages: readonly string[]
  /** Folders from which only types may be imported. */
  readonly types?: readonly string[]
}

const nodeBuiltins = ['node:*']

/** A folder's own entry overrides the `/*` pattern. A folder may always import from itself. */
export const importRules: Readonly<Record<string, Rule>> = {
  base: { folders: [], packages: [] },
  ports: { folders: ['base'], packages: [] },
  'core/raft': { folders: ['base'], packages: [] },
  'core/store': { folders: ['base'], packages: ['typebox', 'yaml'] },
  'core/records': { folders: ['base', 'core/store'], packages: ['typebox', 'yaml'] },
  'core/compose': { folders: ['base', 'core/units'], packages: ['yaml', 'diff'] },
  'core/jobs': { folders: ['base', 'core/units'], packages: ['typebox'], types: ['core/records'] },
  'core/trust': {
    folders: ['base', 'core/units'],
    packages: ['typebox', 'yaml'],
    types: ['core/records'],
  },
  'core/alerts': { folders: ['base', 'core/volumes'], packages: [], types: ['core/records'] },
  'core/volumes': { folders: ['base'], packages: [], types: ['core/records', 'core/placement'] },
  'core/what-if': {
    folders: [
      'base',
      'core/liveness',
      'core/network',
      'core/placement',
      'core/volumes',
      'core/voters',
    ],
    packages: [],
    types: ['core/records'],
  },
  'core/*': { folders: ['base'], packages: ['typebox', 'yaml'], types: ['core/records'] },
  // node:zlib is for `crc32` and for compressing the stored copies of unit logs, and node:async_hooks for
  // `AsyncLocalStorage`.
  'node/*': {
    folders: ['base', 'ports', 'core', 'node'],
    packages: [
      'msgpackr',
      'typebox',
      '@bufbuild/protobuf',
      're2js',
      'croner',
      'node:zlib',
      'node:async_hooks',
    ],
  },
  'tools/cli': {
    folders: ['base', 'core/units', 'core/trust', 'core/compose', 'core/jobs'],
    packages: ['yargs', 'csv-parse', 'csv-stringify'],
    types: ['ports', 'node/api', 'daemon', 'tools/offline'],
  },
  platform: {
    folders: ['base', 'ports'],
    packages: [
      ...nodeBuiltins,
      '#dashboard',
      'fastify',
      'dbus-native',
      'dns-packet',
      'dockerode',
      'koffi',
      'acme-client',
      'nodemailer',
      'pino',
      '@prometheus-io/client',
      '@peculiar/x509',
      'asn1js',
      'tar-stream',
      '@bufbuild/protobuf',
      '@balena/dockerignore',
    ],
    types: ['node/api'],
  },
  // From `node/api`, the dashboard imports only `dashboard/views.ts`, which imports nothing.
  dashboard: {
    folders: ['base', 'node/api'],
    packages: ['preact', 'preact-render-to-string', 'uplot'],
  },
  'tools/*': {
    folders: ['base', 'ports', 'core', 'node', 'platform'],
    packages: [...nodeBuiltins, 'tar-stream', 'yaml'],
  },
  daemon: { folders: ['base', 'ports', 'core', 'node', 'platform'], packages: nodeBuiltins },
  // The folder `rack`, beside `src`. No other rule lists it, so `src` cannot import it.
  rack: {
    folders: ['base', 'ports', 'core', 'node', 'platform', 'tools/cli'],
    packages: [...nodeBuiltins, 'yargs'],
  },
  main: {
    folders: ['base', 'ports', 'core', 'node', 'platform', 'tools', 'daemon'],
    packages: nodeBuiltins,
  },
}

/**
 * `src/core/raft/log.ts` → `core/raft`; all of `src/platform` counts as one folder, and so does all of `rack`.
 * `src/main.ts` counts as a folder of its own.
 */
export function folderOf(file: string): string {
  const [first = '', second = '', third] = file.replace(/^src\//, '').split('/')
  if (second === '') return first.replace(/\.ts$/, '')
  return ['core', 'node', 'tools'].includes(first) && third !== undefined
    ? `${first}/${second}`
    : first
}

export function ruleOf(folder: string): Rule | undefined {
  return importRules[folder] ?? importRules[`${folder.split('/')[0]}/*`]
}

export const within = (folder: string, prefixes: readonly string[]): boolean =>
  prefixes.some((prefix) => folder === prefix || folder.startsWith(`${prefix}/`))

/** A chain of imports from a folder back to itself, or undefined. */
export function findCycle(graph: ReadonlyMap<string, ReadonlySet<string>>): string[] | undefined {
  const done = new Set<string>()
  const visit = (folder: string, trail: readonly string[]): string[] | undefined => {
    const at = trail.indexOf(folder)
    if (at >= 0) return [...trail.slice(at), folder]
    if (done.has(folder)) return undefined
    for (const next of graph.get(folder) ?? []) {
      const cycle = visit(next, [...trail, folder])
      if (cycle !== undefined) return cycle
    }
    done.add(folder)
    return undefined
  }
  for (const folder of graph.keys()) {
    const cycle = visit(folder, [])
    if (cycle !== undefined) return cycle
  }
  return undefined
}
