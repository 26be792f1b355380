/**
 * Checks GitHub's workflows with actionlint, and their scripts with ShellCheck. Both come from conda-forge.
 *
 *     npm run test:long -- workflows
 */
import { globSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { runOrThrow } from '../../../rack/processes/processes.ts'
import { readPage } from '../../docs/pages.ts'
import { condaPrefix } from '../../support/conda.ts'

t.setTimeout(1_200_000)

const filesIn = (pattern: string): string[] =>
  globSync(path.join(import.meta.dirname, '../../../.github', pattern))

const prefix = await condaPrefix('actionlint', 'actionlint', 'shellcheck')
const actionlint = path.join(prefix, 'bin/actionlint')
const shellcheck = path.join(prefix, 'bin/shellcheck')

await t.test('actionlint accepts the workflows', async (t) => {
  const workflows = filesIn('workflows/*.yml')
  t.ok(workflows.length > 0)
  t.equal(await runOrThrow([actionlint, `-shellcheck=${shellcheck}`, ...workflows]), '')
})

await t.test('actionlint accepts the workflow of the guide', async (t) => {
  const input = readPage('docs/how-to/github-actions.md').files.get('.github/workflows/deploy.yml')!
  t.equal(await runOrThrow([actionlint, `-shellcheck=${shellcheck}`, '-'], { input }), '')
})

await t.test('ShellCheck accepts the scripts that they call', async (t) => {
  t.equal(await runOrThrow([shellcheck, ...filesIn('*.sh')]), '')
})
