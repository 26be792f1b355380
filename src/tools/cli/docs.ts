import { defineCommand } from './command.ts'
import type { CliEnvironment } from './environment.ts'
import { printJson } from './output.ts'

/** The pages of `docs/` that are embedded in the binary, without the ending `.md`. */
export const documentationPages = {
  boot: 'Boot machines over the network',
  compose: 'Run Compose files',
  etcd: "Use etcd's clients",
  fleet: 'Differences from fleet',
  glossary: 'Terms, and their names in other systems',
  'host-units': 'Scripts, timers and other units that systemd runs',
  'known-limits': 'What Jangada does not do yet',
  kv: 'Keys and values for programs',
  networks: 'Networks and ports across machines',
  operations: 'Operate a cluster; all error codes',
  placement: 'Where units run',
  postgresql: 'PostgreSQL with automatic failover',
  security: 'Tokens, users and certificates',
  units: 'Unit files: all keys and flags of "docker run"',
} as const

type Page = keyof typeof documentationPages

export const docs = defineCommand({
  command: 'docs [page]',
  describe: 'Print the documentation',
  builder: (yargs) =>
    yargs
      .positional('page', {
        choices: Object.keys(documentationPages) as Page[],
        describe: 'Page to print; without it, all pages are listed',
      })
      .example([
        ['$0 docs units | less', ''],
        ['$0 docs operations | grep JGD_NO_QUORUM', ''],
      ])
      .epilogue('The pages belong to the release of this program. No node is needed.'),
  handler: async ({ environment, page, json }) => {
    if (page === undefined) {
      if (json) printJson(environment, { pages: documentationPages })
      else {
        const lines = Object.entries(documentationPages).map(
          ([name, subject]) => `${name.padEnd(14)}${subject}`,
        )
        environment.printLines([...lines, '', 'jangada docs PAGE prints a page'])
      }
      return
    }
    const text = withoutLinks(await environment.readDocumentation(page))
    if (json) printJson(environment, { page, text })
    else environment.printText(text)
  },
})

/** The documented remedy for an error. Undefined for an unknown code. */
export async function documentedRemedy(
  { readDocumentation }: Pick<CliEnvironment, 'readDocumentation'>,
  code: string,
): Promise<string | undefined> {
  const rows = withoutLinks(await readDocumentation('operations')).split('\n')
  const row = rows.find((line) => line.startsWith(`| \`${code}\` |`))
  return row?.split(' | ').at(-1)?.replace(/ \|$/, '').replaceAll('`', '')
}

/** Replaces links between pages by their text, plus the command that prints the linked page. */
const withoutLinks = (markdown: string): string =>
  markdown.replace(
    /\[((?:[^[\]]|\[[^\]]*\])+)\]\(([^)\s]+)\)/g,
    (_, text: string, target: string) => {
      if (target.startsWith('http')) return `${text} (${target})`
      const page = /^([a-z-]+)\.md/.exec(target)?.[1]
      return page !== undefined && Object.hasOwn(documentationPages, page)
        ? `${text} (jangada docs ${page})`
        : text
    },
  )
