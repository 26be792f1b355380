/** `jangada backup`. The cluster does the work; the commands only begin it and show its progress. */
import type { InferredOptionTypes } from 'yargs'
import { type ErrorBody, isJangadaError, JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import { utcText } from '../../../base/units/schedules.ts'
import type { AddedBackupTarget, BackupSource } from '../../../node/api/cluster/backups.ts'
import { prompt, readSecret } from '../cluster/prompt.ts'
import { defineCommand, defineGroup, type GlobalArguments, usageError } from '../command.ts'
import { agoText, countText, durationText, sizeText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { choice, repeatableText, tableOptions, text, wholeNumber, word } from '../options.ts'
import { printJson, printTable } from '../output.ts'

/** For estimates only: the speed at which a machine copies a volume, and the time in which a container restarts. */
const [copyBytesPerMs, restartMs] = [100_000, 3000]

const targetHelp = 'DIRECTORY, s3://BUCKET[/PATH] or sftp://USER@HOST[:PORT]/DIRECTORY'
const anyTarget = { type: 'string', describe: `${targetHelp}; by default the only target` } as const
const backupOption = text('Id of the backup (default: the newest complete one)')

const sourceOptions = {
  machine: text('For a directory: the voter that has it (default: the node that answers)'),
  'shared-directory': { type: 'boolean', describe: 'For a directory: all voters have it' },
  's3-endpoint': text('For S3: the server [$AWS_ENDPOINT_URL] (default: that of AWS)'),
  'ssh-key-file': text('For SFTP: a private key without a passphrase'),
  'host-key-file': text("For SFTP: the server's public keys, as from ssh-keyscan"),
} as const
const secretsHelp =
  'For a repository that is not a target of this cluster, the command asks for the passphrase, or reads it from ' +
  'standard input. S3 needs $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY, and reads $AWS_REGION.'

type SourceArguments = GlobalArguments &
  Partial<InferredOptionTypes<typeof sourceOptions>> & { readonly target: string | undefined }

const urlOf = ({ environment }: GlobalArguments, target: string): string =>
  /^\w+:/.test(target) ? target.replace(/\/+$/, '') : environment.absolutePath(target)

/** Asks for the secrets, unless the cluster has them and no option changes the way to the repository. */
async function sourceOf(args: SourceArguments, isNew = false): Promise<BackupSource> {
  const { environment, target, machine } = args
  const { targets } = await openNode(args).getBackupStatus()
  const only = targets.length === 1 ? targets[0]?.url : undefined
  const url = target === undefined ? only : urlOf(args, target)
  if (url === undefined)
    throw usageError(`name a target: the cluster has ${targets.length}`, 'jangada backup ls')
  const hasOptions = Object.keys(sourceOptions).some((name) => name in args)
  if (!hasOptions && targets.some((each) => each.url === url)) return { url }
  const keys = await keysOf(args, url)
  const passphrase = await readSecret(environment, 'passphrase')
  if (passphrase === undefined) throw usageError('no passphrase was given')
  const isTyped = isNew && environment.terminal.isInputTty
  if (isTyped && (await readSecret(environment, 'passphrase again')) !== passphrase)
    throw usageError('the two passphrases differ')
  const place = args['shared-directory'] === true ? '*' : machine
  return { url, passphrase, ...keys, ...(place !== undefined && { machine: place }) }
}

async function keysOf({ environment, ...args }: SourceArguments, url: string) {
  const { readVariable, readFile } = environment
  if (url.startsWith('s3:')) {
    const [keyId, secretKey] = ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY'].map(readVariable)
    if (!keyId || !secretKey) throw usageError('set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY')
    const server = args['s3-endpoint'] ?? readVariable('AWS_ENDPOINT_URL') ?? 's3.amazonaws.com'
    const endpoint = (server.includes('://') ? server : `https://${server}`).replace(/\/$/, '')
    return { s3: { endpoint, region: readVariable('AWS_REGION') ?? '', keyId, secretKey } }
  }
  if (!url.startsWith('sftp:')) return {}
  const files = [args['ssh-key-file'], args['host-key-file']]
  const [privateKey, known] = await Promise.all(files.map(async (file) => file && readFile(file)))
  const hostKeys = known?.match(/\b(?:ssh|ecdsa)-\S+ AAAA\S+/g)
  if (privateKey && hostKeys) return { ssh: { privateKey, hostKeys } }
  const hint = 'for the host key: ssh-keyscan HOST >FILE, and compare "ssh-keygen -lf FILE"'
  throw usageError('SFTP needs keys in --ssh-key-file and --host-key-file', hint)
}

type Request = Parameters<NodeClient['startBackupTask']>[0]['request']

/** Begins a task and waits for its end. Rejects with its error. */
async function runTask(args: GlobalArguments, source: BackupSource, request: Request) {
  const [{ environment, json }, node] = [args, openNode(args)]
  let task = await node.startBackupTask({ source, request })
  for (let shown = { step: '', atMs: 0 }; task.endedMs === undefined;) {
    await environment.sleep(250)
    if (environment.signal.aborted)
      environment.stderr('the cluster goes on; "jangada backup cancel" ends the work\n')
    const status = await node.getBackupStatus().catch((error: unknown) => {
      if (!isJangadaError(error, 'JGD_NO_QUORUM')) throw error
      return { task }
    })
    if (status.task?.id !== task.id)
      throw new JangadaError('JGD_OUTCOME_UNKNOWN', 'it has ended; see "jangada cluster events"')
    task = status.task
    if (task.step === shown.step && environment.monotonicMs() < shown.atMs + 10_000) continue
    shown = { step: task.step, atMs: environment.monotonicMs() }
    if (!json && task.step !== '')
      environment.stderr(`${task.step} (${sizeText(task.bytes)} so far)\n`)
  }
  if (json) printJson(environment, task)
  else environment.printLines(task.notes)
  if (task.error !== undefined) throw JangadaError.fromBody(task.error as ErrorBody)
}

const kept = (what: string, count: number) =>
  ({ ...wholeNumber(`Number of ${what} to keep`, 0, 1000), default: count }) as const

const add = defineCommand({
  command: 'add <target>',
  describe: 'Make backups to a repository on a schedule, or change its settings',
  builder: (yargs) =>
    yargs
      .positional('target', word(targetHelp))
      .options({
        cron: { ...text('When backups begin'), default: '0 3 * * *' },
        'time-zone': { ...text('Time zone of --cron'), default: 'UTC' },
        'keep-last': kept('the newest backups', 3),
        'keep-daily': kept('daily backups', 7),
        'keep-weekly': kept('weekly backups', 4),
        'keep-monthly': kept('monthly backups', 6),
        volume: repeatableText('Only volumes with this pattern; may be repeated (default: all)'),
        exclude: repeatableText('Leave out volumes with this pattern; may be repeated'),
        ...sourceOptions,
      })
      .example('$0 backup add s3://backups/jangada --cron "0 */6 * * *"', '')
      .epilogue(secretsHelp),
  handler: async (args) => {
    const { environment, json, cron, volume: volumes = ['*'], exclude: excluded = [] } = args
    const keep = {
      ...{ last: args['keep-last'], daily: args['keep-daily'] },
      ...{ weekly: args['keep-weekly'], monthly: args['keep-monthly'] },
    }
    const settings = { cron, timeZone: args['time-zone'], keep, volumes, excluded }
    const source = await sourceOf(args, true)
    const added = await openNode(args).addBackupTarget({ source, settings })
    if (json) printJson(environment, added)
    else environment.printLines(addedLines(added))
  },
})

function addedLines({ target, volumes, stops, hostPaths }: AddedBackupTarget): string[] {
  const stopLines = stops.map(({ units, bytes }) => {
    const time =
      bytes === undefined ? '' : ` for about ${durationText(restartMs + bytes / copyBytesPerMs)}`
    return `Each backup stops ${listNames(units)}${time}. With x-copies, it would stop nothing`
  })
  return [
    `Backups of the cluster and ${countText(volumes.length, 'volume')} go to ${target.url}, next at ${utcText(target.dueMs)}`,
    ...stopLines,
    ...(hostPaths.length > 0 ? [`No backup has the host paths of ${listNames(hostPaths)}`] : []),
    'Keep the passphrase outside the cluster: without it, nobody can read the backups',
    'next: jangada backup run',
  ]
}

const ls = defineCommand({
  command: 'ls [target]',
  describe: 'List the backups of all targets, or of any repository',
  builder: (yargs) =>
    yargs
      .positional('target', { ...anyTarget, describe: targetHelp })
      .options({ ...tableOptions, ...sourceOptions })
      .example('$0 backup ls', '')
      .epilogue(secretsHelp),
  handler: async (args) => {
    const [{ environment, json, target }, node] = [args, openNode(args)]
    const { targets, task } = await node.getBackupStatus()
    const nowMs = environment.wallMs()
    for (const { url, dueMs, failure } of json ? [] : targets) {
      const failed = failure ? `; the last one has failed: ${failure.message}` : ''
      environment.stderr(`${url}: a backup is due at ${utcText(dueMs)}${failed}\n`)
    }
    if (!json && task && !task.endedMs)
      environment.stderr(`a ${task.kind} runs: ${task.step} (${sizeText(task.bytes)} so far)\n`)
    const sources =
      target === undefined ? targets.map(({ url }) => ({ url })) : [await sourceOf(args)]
    const lists = sources.map(async (source) =>
      (await node.listBackups({ source })).backups.map((each) => ({ ...each, url: source.url })),
    )
    const backups = (await Promise.all(lists)).flat()
    if (json) return printJson(environment, { targets, task, backups })
    const next = `there are no backups\nnext: ${targets[0] ? 'jangada backup run' : 'jangada backup add TARGET'}`
    printTable<(typeof backups)[number]>(
      args,
      [
        { name: 'id', cell: ({ id }) => id },
        { name: 'started', cell: ({ startedMs }) => utcText(startedMs) },
        { name: 'age', cell: ({ startedMs }) => agoText(startedMs, nowMs) },
        { name: 'state', cell: ({ isComplete }) => (isComplete ? 'complete' : 'partial') },
        { name: 'volumes', cell: ({ volumes }) => String(volumes) },
        { name: 'size', cell: ({ bytes }) => sizeText(bytes) },
        { name: 'cluster', cell: ({ clusterId }, full) => clusterId.slice(0, full ? 32 : 8) },
        { name: 'target', cell: ({ url }) => url },
      ],
      backups,
      next,
    )
  },
})

const run = defineCommand({
  command: 'run [target]',
  describe: 'Make a backup now',
  builder: (yargs) => yargs.positional('target', anyTarget).example('$0 backup run', ''),
  handler: async (args) => {
    const source = args.target ? { url: urlOf(args, args.target) } : await sourceOf(args)
    await runTask(args, source, { kind: 'backup' })
  },
})

const verify = defineCommand({
  command: 'verify [target]',
  describe: 'Check a repository, and read all data of one backup',
  builder: (yargs) =>
    yargs
      .positional('target', anyTarget)
      .options({ backup: backupOption, ...sourceOptions })
      .example('$0 backup verify', '')
      .epilogue(secretsHelp),
  handler: async ({ backup, ...args }) =>
    runTask(args, await sourceOf(args), { kind: 'verify', ...(backup && { backup }) }),
})

const restore = defineCommand({
  command: 'restore [target]',
  describe: 'Restore a volume, a project or everything',
  builder: (yargs) =>
    yargs
      .positional('target', anyTarget)
      .options({
        all: { type: 'boolean', describe: 'Restore everything' },
        project: text('Restore this project with its secrets and volumes'),
        volume: text('Restore this volume'),
        backup: backupOption,
        existing: choice('What to do with existing volumes (default: ask)', [
          'keep',
          'replace',
        ] as const),
        'owner-is-off': {
          type: 'boolean',
          describe: 'The lost machine of a volume is switched off',
        },
        ...sourceOptions,
      })
      .example('$0 backup restore --volume shop_db', '')
      .epilogue(`Records that exist stay as they are. Replaced data is set aside. ${secretsHelp}`),
  handler: async (args) => {
    const { environment, all, project, volume, backup, existing } = args
    if ([all, project, volume].filter(Boolean).length !== 1)
      throw usageError('give one of --all, --project and --volume')
    const source = await sourceOf(args)
    const request: Request = {
      ...{ kind: 'restore', isOwnerOff: args['owner-is-off'] === true, ...(backup && { backup }) },
      ...{ ...(project && { project }), ...(volume && { volume }), ...(existing && { existing }) },
    }
    await runTask(args, source, request).catch(async (error: unknown) => {
      if (!isJangadaError(error, 'JGD_VOLUME_EXISTS') || !environment.terminal.isInputTty)
        throw error
      const question = `${error.message}. Stop their units, set their data aside and replace it? [y/N] `
      if (!/^y(es)?$/i.test((await prompt(environment, question, { echo: true })) ?? ''))
        throw error
      await runTask(args, source, { ...request, existing: 'replace' })
    })
  },
})

const cancel = defineCommand({
  command: 'cancel',
  describe: 'End the backup, verification or restore that runs',
  builder: (yargs) => yargs.example('$0 backup cancel', ''),
  handler: async (args) => {
    const status = await openNode(args).cancelBackupTask()
    if (args.json) printJson(args.environment, status)
    else args.environment.printLines(`Cancelled: ${status.task?.kind}\n`)
  },
})

const rm = defineCommand({
  command: 'rm <target>',
  describe: 'Make no more backups to a target',
  builder: (yargs) =>
    yargs.positional('target', word(targetHelp)).example('$0 backup rm /mnt/backup', ''),
  handler: async (args) => {
    const url = urlOf(args, args.target)
    const status = await openNode(args).deleteBackupTarget({ url })
    if (args.json) printJson(args.environment, status)
    else args.environment.printLines(`Target ${url} removed; its backups stay there\n`)
  },
})

export const backup = defineGroup(
  'backup',
  'Back up the cluster with its volumes, and restore it',
  [...[add, ls, run, verify, restore, cancel, rm]],
)
