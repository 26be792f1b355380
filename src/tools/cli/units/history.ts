import { JangadaError } from '../../../base/errors.ts'
import type { UnitRevision } from '../../../node/api/services/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { agoText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { completes, tableOptions, wholeNumber } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import { resolveUnit } from './unit-names.ts'

export const unitOrTemplate = {
  type: 'string',
  demandOption: true,
  describe: 'A unit or a template: web, hello@',
  ...completes('units'),
} as const

/** `revisions` is sorted, with the current one last. */
const columnsOf = (
  revisions: readonly UnitRevision[],
  nowMs: number,
): readonly Column<UnitRevision>[] => [
  { name: 'revision', cell: ({ number }) => String(number) },
  { name: 'hash', cell: ({ hash }, full) => (full ? hash : hash.slice(0, 7)) },
  { name: 'submitted', cell: ({ createdMs }) => agoText(createdMs, nowMs) },
  { name: 'instances', cell: ({ instances }) => String(instances ?? '') },
  { name: 'note', cell: (revision) => noteOf(revision, revisions) },
]

function noteOf(revision: UnitRevision, revisions: readonly UnitRevision[]): string {
  const { number, hash, rollbackCause } = revision
  const original = revisions.find((each) => each.hash === hash && each.number < number)
  return [
    ...(revision === revisions.at(-1) ? ['current'] : []),
    ...(original === undefined ? [] : [`same as revision ${original.number}`]),
    ...(rollbackCause === undefined ? [] : [`automatic rollback, because ${rollbackCause}`]),
  ].join('; ')
}

export const history = defineCommand({
  command: 'history <unit>',
  describe: 'List the revisions of a unit or a template',
  builder: (yargs) =>
    yargs
      .positional('unit', unitOrTemplate)
      .options({ revision: wholeNumber('Print the file of this revision'), ...tableOptions })
      .example([
        ['$0 history hello@', 'The revisions of the template hello@.service'],
        ['$0 history web --revision 2', ''],
      ])
      .epilogue(
        'Each file that replaces another is a new revision. The cluster keeps the last five, until the unit is ' +
          'destroyed. INSTANCES is the number of instances that have the file. Some may still wait for their update.',
      ),
  handler: async (args) => {
    const { environment, json } = args
    const node = openNode(args)
    const response = await node.listUnitRevisions(await resolveUnit(node, args.unit))
    const { name, revisions } = response
    if (args.revision === undefined) {
      if (json) return printJson(environment, response)
      return printTable(args, columnsOf(revisions, environment.wallMs()), revisions)
    }
    const revision = revisions.find(({ number }) => number === args.revision)
    if (revision === undefined) {
      throw new JangadaError('JGD_NOT_FOUND', `${name} has no revision ${args.revision}`, {
        hint: `to list the revisions: jangada history ${name}`,
      })
    }
    if (json) return printJson(environment, revision)
    environment.printText(revision.file.endsWith('\n') ? revision.file : `${revision.file}\n`)
  },
})
