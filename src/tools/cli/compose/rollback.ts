import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import { projectNameOf, withProjectOptions } from './project.ts'
import { finishDeployment, waitOptions } from './wait.ts'

export const rollback = defineCommand({
  command: 'rollback',
  describe: 'Deploy an earlier revision of a project again',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .options({
        to: wholeNumber('Number of the revision; by default the one before the current one'),
        ...waitOptions,
      })
      .epilogue(
        'The cluster keeps five revisions, with their files, secrets and built images. A rollback is a new revision, ' +
          'so a second rollback undoes the first. The data in volumes does not change.',
      ),
  handler: async (args) => {
    const [node, project] = [openNode(args), await projectNameOf(args)]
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
