/** The commands for the revisions of a project: `history` and `rollback`. */
import { partsOfProject } from '../../../core/compose/describe.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import { historyOptions, printHistory } from '../revisions.ts'
import { projectNameOf, readRevision, readState, withProjectOptions } from './project.ts'
import { finishDeployment, waitOptions } from './wait.ts'

export const history = defineCommand({
  command: 'history',
  describe: 'List the revisions of a project, or compare two of them',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .options(historyOptions)
      .example([
        ['$0 compose history --diff 3', 'What revision 3 has changed'],
        ['$0 compose history --diff 1..3', ''],
      ])
      .epilogue(
        'A revision is shown as it was deployed, after its variables were replaced. A changed secret, env_file or ' +
          'uploaded file appears as a new name or digest, without its content.',
      ),
  handler: async (args) => {
    const node = openNode(args)
    const project = await projectNameOf(args)
    const { history: rows } = await readState(node, project)
    await printHistory(args, {
      what: `the project ${project}`,
      command: `jangada compose -p ${project} history`,
      rows,
      json: { name: project, revisions: rows },
      read: async ({ number }) => {
        const json = await readRevision(node, project, number)
        return { parts: partsOfProject(json), json }
      },
    })
  },
})

export const rollback = defineCommand({
  command: 'rollback',
  describe: 'Deploy an earlier revision of a project again',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .options({
        to: wholeNumber(
          'Number of the revision; by default the previous one, unless that has failed',
        ),
        ...waitOptions,
      })
      .epilogue(
        'The cluster keeps five revisions, with their files, secrets and built images. A rollback is a new revision, ' +
          'so a second rollback undoes the first, unless that would restore a failed one. The data in volumes does not change.',
      ),
  handler: async (args) => {
    const node = openNode(args)
    const project = await projectNameOf(args)
    const response = await node.rollBackProject(
      project,
      args.to === undefined ? {} : { to: args.to },
    )
    if (!args.json)
      args.environment.stderr(`Going back to the services of revision ${response.restored}\n`)
    const start = response.services.flatMap(({ name, change }) =>
      change === 'removed' ? [] : name,
    )
    await finishDeployment(args, node, { project, response, start })
  },
})
