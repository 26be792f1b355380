import { JangadaError } from '../../../base/errors.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import { deploy, projectNameOf, readRevision, readState, withProjectOptions } from './project.ts'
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
    const { number } = await readRevision(node, project)
    const wanted = args.to ?? number - 1
    if (wanted === 0)
      throw new JangadaError('JGD_NOT_FOUND', `the project ${project} has no earlier revision`, {
        hint: 'to remove it: jangada compose down',
      })
    const { rollbackCause } =
      (await readState(node, project)).history.find((each) => each.number === number) ?? {}
    if (args.to === undefined && rollbackCause !== undefined) {
      const message = `revision ${wanted} has failed, and the cluster has already rolled it back`
      throw new JangadaError('JGD_CONFLICT', message, {
        hint: `to deploy a revision anyway: jangada compose rollback --to NUMBER`,
      })
    }
    const { services } = await readRevision(node, project, wanted)
    const start = services.map(({ name }) => name)
    if (!args.json)
      args.environment.stderr(
        `Going back from revision ${number} to the services of revision ${wanted}\n`,
      )
    const response = await deploy(node, project, { services, start, basedOn: number })
    await finishDeployment(args, node, { project, response, services, start })
  },
})
