/** Turns a page's workflow for GitHub Actions into the commands of a story. */
import { parse } from 'yaml'
import { type Command, readPage } from './pages.ts'
import { quoted } from './story.ts'

type Variables = Readonly<Record<string, string>>

interface Job {
  readonly env?: Variables
  readonly steps: readonly { name?: string; run?: string; env?: Variables }[]
}

const assignment = ([name, value]: [string, string]): string =>
  `${name}="${value.replaceAll(/\$\{\{ (\w+)\.(\w+) \}\}/g, '${$1_$2:?}')}"`

/**
 * Each `run` step becomes a command that begins with `# NAME`, and runs in a new shell, as on GitHub. The story must do
 * the work of the `uses` steps, and set a variable such as `secrets_KEY` for each `${{ secrets.KEY }}`.
 */
export function workflowCommands(page: string, file: string): Command[] {
  const { jobs } = parse(readPage(page).files.get(file)!) as { jobs: Record<string, Job> }
  return Object.entries(jobs).flatMap(([section, job]) =>
    job.steps.flatMap(({ name, run, env }) => {
      if (run === undefined) return []
      const variables = Object.entries({ ...job.env, ...env }).map(assignment)
      const text = `# ${name}\n${variables.join(' ')} bash -ec ${quoted(run)}`
      return { location: file, section, text, exitCode: 0, output: [] }
    }),
  )
}
