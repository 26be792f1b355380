/**
 * The process of `BugRunner`: runs tests with planted bugs, one after another. Each bug gets fresh instances of all
 * modules in `src` and `test`, because their URLs end in `?bug=N`. Patched files are substituted at load time. One
 * process per bug would take several times as long, because it would have to load tap and all files again.
 */
import { readFileSync } from 'node:fs'
import { registerHooks, stripTypeScriptTypes } from 'node:module'
import path from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { Test } from 'tap'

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
const ownCode = [`${pathToFileURL(root).href}/src/`, `${pathToFileURL(root).href}/test/`]
const tapUrl = 'bug:tap'

let bugs = 0
let changed: BugRun['changed'] = {}
/** The files of `src` and `test` as JavaScript. */
const unchanged = new Map<string, string>()

function javaScriptOf(file: string): string {
  const text = changed[file]
  if (text !== undefined) return stripTypeScriptTypes(text)
  const known = unchanged.get(file)
  if (known !== undefined) return known
  const code = stripTypeScriptTypes(readFileSync(path.join(root, file), 'utf8'))
  unchanged.set(file, code)
  return code
}

registerHooks({
  resolve: (specifier, context, next) => {
    const [, bug] = (context.parentURL ?? '').split('?bug=')
    if (bug === undefined) return next(specifier, context)
    if (specifier === 'tap') return { url: `${tapUrl}?bug=${bug}`, shortCircuit: true }
    const found = next(specifier, context)
    const isOwn = ownCode.some((directory) => found.url.startsWith(directory))
    return isOwn ? { ...found, url: `${found.url}?bug=${bug}` } : found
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
  return output
}

process.on('message', (bugRun: BugRun) => {
  void run(bugRun).then((output) => process.send?.({ output } satisfies BugOutput))
})
