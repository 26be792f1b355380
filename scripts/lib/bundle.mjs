/**
 * Bundles the TypeScript into the CommonJS files of the binary. They are CommonJS, because entry.cjs
 * runs each as a script with a code cache of its own.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inRoot, root } from './project.mjs'

/**
 * Packages that other packages load but that this program never calls. dockerode's packages for ssh and
 * BuildKit alone are more than half as large as the rest of the bundle. Calling a stubbed package throws an
 * error that names this file.
 */
const stubbedPackages = [
  'ssh2',
  '@grpc/grpc-js',
  '@grpc/proto-loader',
  'protobufjs',
  '@fastify/ajv-compiler',
  '@fastify/fast-json-stringify-compiler',
  '@opentelemetry/api',
  'light-my-request',
  // fastify uses it only for plugins that ask for a version.
  'semver',
  // acme-client uses these only for its old interface, and its axios for forms, redirects and proxies.
  'node-forge',
  'form-data',
  'follow-redirects',
  'https-proxy-agent',
]

/**
 * Packages of which only the imported modules are bundled. This is safe, because none of their modules has
 * side effects.
 */
const treeShakenPackages = ['typebox']

/**
 * Large packages that most processes never load. Each is a bundle of its own, because a process keeps the whole source of
 * a bundle in memory. `loadBundle` comes from entry.cjs.
 */
export const separatePackages = [
  '@peculiar/x509',
  'acme-client',
  'dbus-native',
  'nodemailer',
  're2js',
]
export const bundleNameOf = (name) => name.replace('@', '').replace('/', '-')

const stubSource = (name) => `
  const refuse = () => {
    throw new Error(${JSON.stringify(`${name} is left out of the jangada binary (scripts/lib/bundle.mjs)`)})
  }
  const stub = new Proxy(refuse, { get: () => stub, apply: refuse, construct: refuse })
  module.exports = stub
`

const packagesPlugin = {
  name: 'packages',
  setup(build) {
    const exactly = (names) => new RegExp(`^(${names.join('|')})$`)
    build.onResolve({ filter: exactly(stubbedPackages) }, ({ path }) => ({
      path,
      namespace: 'stub',
    }))
    // acme-client needs asn1js only for the challenge TLS-ALPN-01.
    build.onResolve({ filter: exactly(['asn1js']) }, ({ path, importer }) =>
      importer.includes('/acme-client/') ? { path, namespace: 'stub' } : undefined,
    )
    build.onResolve({ filter: exactly(['string-width']) }, () => ({
      path: inRoot('scripts/lib/string-width.mjs'),
    }))
    build.onResolve({ filter: exactly(separatePackages) }, ({ path, kind }) =>
      kind === 'entry-point' ? undefined : { path, namespace: 'separate' },
    )
    dropUnusedModules(build)
    // axios 1.23 looks for the classes of `fetch` when it loads, and Node then loads all of undici. It uses `node:http`.
    build.onLoad({ filter: /\/axios\.cjs$/ }, ({ path }) => {
      return {
        contents: `'use strict'; const globalThis = { BigInt };${readFileSync(path, 'utf8')}`,
      }
    })
    build.onLoad({ filter: /.*/, namespace: 'stub' }, ({ path }) => {
      return { contents: stubSource(path), loader: 'js' }
    })
    build.onLoad({ filter: /.*/, namespace: 'separate' }, ({ path }) => {
      return { contents: `module.exports = loadBundle('${bundleNameOf(path)}')`, loader: 'js' }
    })
  },
}

const inTreeShakenPackage = new RegExp(`/node_modules/(${treeShakenPackages.join('|')})/`)
const resolving = Symbol('resolving')

/**
 * Tells esbuild that the packages in `treeShakenPackages` have no side effects, which their own package.json
 * does not say (`sideEffects`).
 */
function dropUnusedModules(build) {
  // Their modules import each other by complete paths. `build.resolve` would take seconds for these, because it has
  // no cache.
  build.onResolve({ filter: /^\..*\.mjs$/ }, ({ path, importer, resolveDir }) => {
    if (!inTreeShakenPackage.test(importer)) return undefined
    return { path: join(resolveDir, path), sideEffects: false }
  })
  const filter = new RegExp(`^(${treeShakenPackages.join('|')})(/|$)`)
  build.onResolve({ filter }, async ({ path, pluginData, ...from }) => {
    if (pluginData === resolving) return undefined
    const resolved = await build.resolve(path, { ...from, pluginData: resolving })
    return { ...resolved, sideEffects: false }
  })
}

/** Bundles `entry`, a file or a package, and everything that it imports into `outfile`. */
export async function bundle(entry, outfile, plugins = []) {
  const esbuild = await import('esbuild')
  const { version } = JSON.parse(readFileSync(inRoot('package.json'), 'utf8'))
  const built = await esbuild.build({
    entryPoints: [entry],
    absWorkingDir: root,
    outfile,
    bundle: true,
    platform: 'node',
    format: 'cjs',
    target: 'node26',
    // A dynamic import becomes a deferred require of a module inside the bundle. The module's body runs only
    // at that time. A single executable has no other way to import.
    supported: { 'dynamic-import': false },
    // V8 keeps the source in memory, so white space is removed. Names are kept and lines are short, because a
    // stack trace from a machine must be readable, and an uncaught error prints its line.
    minifyWhitespace: true,
    lineLimit: 500,
    legalComments: 'none',
    logLevel: 'warning',
    metafile: true,
    define: {
      JANGADA_VERSION: JSON.stringify(version),
      'import.meta.url': '__fileUrl',
      'import.meta.dirname': '__dirname',
    },
    banner: { js: "const __fileUrl=require('node:url').pathToFileURL(process.execPath).href;" },
    plugins: [...plugins, packagesPlugin],
  })
  const text = withoutWrapperPrototypes(readFileSync(outfile, 'utf8'))
  writeFileSync(outfile, text.replace(/[\u0080-\uffff]/g, escapeCharacter))
  return built
}

/**
 * esbuild wraps each module in an object whose only key is the module's path. V8 would create a hidden class for each
 * of them, which takes 5% of the run time of a short command. Objects without a prototype share one hidden class.
 */
const withoutWrapperPrototypes = (text) =>
  text.replace(/\b__(esm|commonJS)\(\{/g, '$&__proto__:null,')

/**
 * Escapes characters beyond Latin-1. With a single such character, V8 stores each character of the source in
 * two bytes, which costs 5 MB in every process. esbuild escapes strings itself. The remaining characters are
 * in regular expressions and comments, where an escape means the same.
 */
const escapeCharacter = (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
