/**
 * `compose job` runs a service as a job: to completion, once for each row of a table of parameters. The units that run
 * the rows are not part of any revision (deployed version) of the project.
 */
import { assert } from '../../../base/assert.ts'
import { isJangadaError } from '../../../base/errors.ts'
import { jobExistsError } from '../../../base/units/jobs.ts'
import { jobOf } from '../../../core/compose/one-off.ts'
import { defineCommand, type GlobalArguments, usageError, wordsAfterDashes } from '../command.ts'
import { checkTableOptions, jobOptions, readNewJob, startJob } from '../jobs/new-job.ts'
import { detachOption, waitUnlessDetached } from '../jobs/wait.ts'
import { openNode } from '../node-client.ts'
import { text, repeatableText } from '../options.ts'
import { prepareServices } from './prepare.ts'
import { withProjectOptions, servicePositional } from './project.ts'
import { depsOption, startDependencies } from './run.ts'
import { planForCluster, uploadOptions } from './up.ts'

export const job = defineCommand({
  command: 'job <service>',
  describe: 'Run a service to completion, once or for each row of a table',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    withProjectOptions(yargs)
      .usage('$0 compose job <service> [-- command..]\n\nRun a service as a job')
      .positional('service', servicePositional)
      .options({
        name: text('Name of the job (default: PROJECT-SERVICE-job)'),
        env: { alias: 'e', ...repeatableText('NAME=VALUE: set a variable') },
        ...jobOptions,
        ...detachOption,
        ...depsOption,
        ...uploadOptions,
      })
      .example([
        ['$0 compose job migrate --attempts 3', ''],
        ['$0 compose job visitor --table people.csv', ''],
      ])
      .epilogue('"jangada job" shows, stops and removes the job, and prints its results.'),
  handler: async (args) => {
    checkTableOptions(args)
    const { plan, current, prepare } = await planForCluster(args, [args.service])
    const service = plan.services.find(({ name }) => name === args.service)
    assert(service !== undefined, 'a valid plan has the chosen service')
    const name = args.name ?? `${plan.name}-${service.name}-job`
    const instance = jobOf(plan.name, service, {
      job: name,
      command: wordsAfterDashes(args),
      flags: (args.env ?? []).map((value) => ({ name: 'env', value })),
      skipsDependencies: !args.deps,
      isAlone: plan.services.length === 1 && current.services.length === 0,
    })
    const { replicas, isReplicatedJob } = service
    const hasRows = (args.table ?? args.range) !== undefined
    const count = isReplicatedJob && !hasRows && replicas !== 'global' ? replicas : 1
    if (count === 0)
      throw usageError(
        `the service ${service.name} has 0 replicas, so its job has no rows`,
        'raise deploy.replicas, or add --range or --table',
      )
    await requireFreeName(args, name)
    // Open the table now, so that a mistyped path fails before the dependencies are started.
    if (args.table !== undefined && args.table !== '-') await args.environment.openFile(args.table)
    const range = count > 1 ? ({ kind: 'range', first: 1, last: count } as const) : args.range
    // A deployment deletes the project's unused secrets, so it must come before the job's secrets are stored.
    if (args.deps) await startDependencies(plan, service.name, prepare)
    const [prepared] = await prepareServices(plan, prepare, [instance])
    const source = { file: prepared?.file ?? '', fileName: `the service ${service.name}` }
    const body = await readNewJob({ ...args, range }, source)
    await waitUnlessDetached(args, await startJob(args, name, body))
  },
})

/** The node checks the name too, but only after the build, the uploads and the start of the dependencies. */
async function requireFreeName(args: GlobalArguments, name: string): Promise<void> {
  try {
    await openNode(args).getJob(name)
  } catch (error) {
    if (isJangadaError(error, 'JGD_NOT_FOUND')) return
    throw error
  }
  throw jobExistsError(name)
}
