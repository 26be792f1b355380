/**
 * The child process of `BugRunner`. It runs tests with planted bugs, one after another. The modules that a bug affects
 * are imported with `?bug=N` in their URLs, so each bug gets fresh instances. Patched files are substituted at load
 * time. All bugs share the other modules, because loading takes longer than most of the tests.
 */
import { readFileSync } from 'node:fs'
import { flushCompileCache, registerHooks, stripTypeScriptTypes } from 'node:module'
import path from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { Test } from 'tap'
import { importsOf } from '../tidy/source.ts'

export interface BugRun {
  /** The path of the test file, relative to the repository. */
  readonly file: string
  readonly test: string
  /** The changed files, by their paths relative to the repository. */
  readonly changed: Readonly<Record<string, string>>
}

export interface BugOutput {
  /** The TAP output of the test. */
  readonly output: string
}

const root = path.resolve(import.meta.dirname, '../..')
const tapUrl = 'bug:tap'

let bugs = 0
let changed: BugRun['changed'] = {}
/** The files that get a fresh instance for the current bug. */
let affected: ReadonlySet<string> = new Set()
/** A cache of the unpatched files of `src` and `test`, converted to JavaScript and keyed by path. */
const javaScriptCache = new Map<string, string>()

function javaScriptOf(file: string): string {
  const text = changed[file]
  if (text !== undefined) return stripTypeScriptTypes(text)
  const known = javaScriptCache.get(file)
  if (known !== undefined) return known
  const code = stripTypeScriptTypes(readFileSync(path.join(root, file), 'utf8'))
  javaScriptCache.set(file, code)
  return code
}

const importsByFile = new Map<string, readonly string[]>()

/** What a file imports at run time: files of the repository, and packages by their names. */
function runtimeImportsOf(file: string): readonly string[] {
  const imported =
    importsByFile.get(file) ??
    importsOf(file.endsWith('.ts') ? readFileSync(path.join(root, file), 'utf8') : '')
      .filter(({ typeOnly }) => !typeOnly)
      .map(({ from }) => (from.startsWith('.') ? path.join(path.dirname(file), from) : from))
  importsByFile.set(file, imported)
  return imported
}

/**
 * Returns the patched files, and the direct and indirect importers of those files or of the package `tap`. An importer
 * counts only if the test loads it.
 */
function findAffected(bugRun: BugRun): ReadonlySet<string> {
  const importers = new Map<string, string[]>([[bugRun.file, []]])
  // Both loops also visit the entries that they add.
  for (const file of importers.keys()) {
    for (const imported of runtimeImportsOf(file)) {
      importers.set(imported, [...(importers.get(imported) ?? []), file])
    }
  }
  const found = new Set(['tap', ...Object.keys(bugRun.changed)])
  for (const file of found) for (const importer of importers.get(file) ?? []) found.add(importer)
  return found
}

registerHooks({
  resolve: (specifier, context, next) => {
    const [, bug] = (context.parentURL ?? '').split('?bug=')
    if (bug === undefined) return next(specifier, context)
    if (specifier === 'tap') return { url: `${tapUrl}?bug=${bug}`, shortCircuit: true }
    const found = next(specifier, context)
    const isAffected =
      found.url.startsWith('file:') && affected.has(path.relative(root, fileURLToPath(found.url)))
    return isAffected ? { ...found, url: `${found.url}?bug=${bug}` } : found
  },
  load: (url, context, next) => {
    const [file, bug] = url.split('?bug=')
    if (file === undefined || bug === undefined) return next(url, context)
    const source =
      file === tapUrl
        ? 'export default globalThis.testOfBug'
        : javaScriptOf(path.relative(root, fileURLToPath(file)))
    return { format: 'module', source, shortCircuit: true }
  },
})

async function run(bugRun: BugRun): Promise<string> {
  const { file, test: name } = bugRun
  bugs += 1
  changed = bugRun.changed
  affected = findAffected(bugRun)
  let output = ''
  const test = new Test({
    name: file,
    grep: [{ test: (title: string) => title === name } as RegExp],
    cb: async () => {
      await import(`${pathToFileURL(path.join(root, file)).href}?bug=${bugs}`)
    },
  })
  Reflect.set(globalThis, 'testOfBug', test)
  test.on('data', (text) => {
    output += text
  })
  const fail = (error: unknown): void => {
    test.threw(error)
  }
  process.on('uncaughtException', fail).on('unhandledRejection', fail)
  await new Promise<void>((resolve) => test.main(resolve))
  process.off('uncaughtException', fail).off('unhandledRejection', fail)
  // This process gets killed, so it must write the compile cache now instead of at exit.
  flushCompileCache()
  return output
}

process.on('message', (bugRun: BugRun) => {
  void run(bugRun).then((output) => process.send?.({ output } satisfies BugOutput))
})
