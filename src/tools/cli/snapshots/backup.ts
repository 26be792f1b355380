/** `jangada backup`. The cluster does the work; the commands only begin it and show its progress. */
import type { InferredOptionTypes } from 'yargs'
import { omissionLines } from '../../../base/backups/omissions.ts'
import { describeError, isJangadaError, JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import { cronWarnings, utcText } from '../../../base/units/schedules.ts'
import type {
  AddedBackupTarget,
  BackupRow,
  BackupSource,
  BackupTaskRow,
} from '../../../node/api/cluster/backups.ts'
import { confirm, readSecret } from '../cluster/prompt.ts'
import { defineCommand, defineGroup, type GlobalArguments, usageError } from '../command.ts'
import { agoText, countText, durationText, sizeText } from '../format.ts'
import { followWork } from '../jobs/progress.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import {
  choice,
  repeatableText,
  tableOptions,
  text,
  wholeNumber,
  word,
  yesOption,
} from '../options.ts'
import { printJson, printResult, printTable } from '../output.ts'
import { printError } from '../report-error.ts'
import { ownerOption } from '../volumes/changes.ts'
import { copyBytesPerMs } from '../volumes/operation.ts'

/** An estimate of the time in which a container restarts. */
const restartMs = 3000

const targetHelp = 'DIRECTORY, s3://BUCKET[/PATH] or sftp://USER@HOST[:PORT]/DIRECTORY'
const anyTarget = { type: 'string', describe: `${targetHelp}; by default the only target` } as const
const eachTarget = { ...anyTarget, describe: `${targetHelp}; by default each target` } as const
const backupOption = text('Id of the backup (default: the newest one that has what is asked for)')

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

const hasSourceOptions = (args: SourceArguments): boolean =>
  Object.keys(sourceOptions).some((name) => name in args)

/** Asks for the secrets, unless the cluster has them and no option changes the way to the repository. */
async function sourceOf(args: SourceArguments, isNew = false): Promise<BackupSource> {
  const { environment, target, machine } = args
  const { targets } = await openNode(args).getBackupStatus()
  const only = targets.length === 1 ? targets[0]?.url : undefined
  const url = target === undefined ? only : urlOf(args, target)
  if (url === undefined)
    throw usageError(`name a target: the cluster has ${targets.length}`, 'jangada backup ls')
  if (!hasSourceOptions(args) && targets.some((each) => each.url === url)) {
    if (isNew) environment.stderr('the target exists, and keeps its old passphrase and keys\n')
    return { url }
  }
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

const progressText = ({ step, bytes }: BackupTaskRow): string =>
  `${step || 'starting'} (${sizeText(bytes)} so far)`

/** Begins a task, and resolves with it when it has ended. */
async function awaitTask(args: GlobalArguments, source: BackupSource, request: Request) {
  const node = openNode(args)
  const { id } = await node.startBackupTask({ source, request })
  const read = async (): Promise<BackupTaskRow> => {
    const { task } = await node.getBackupStatus()
    if (task?.id === id) return task
    throw new JangadaError('JGD_OUTCOME_UNKNOWN', 'it has ended; see "jangada cluster events"')
  }
  return followWork(args, read, (each) => (each.endedMs ? undefined : progressText(each)))
}

const warningLines = ({ warnings = [] }: BackupTaskRow): string[] =>
  warnings.map((warning) => `warning: ${warning}`)

/** Prints the outcome of a task. Throws its error. */
function report(args: GlobalArguments, task: BackupTaskRow): void {
  args.environment.stderr(warningLines(task))
  printResult(args, task, task.notes)
  if (task.error !== undefined) throw JangadaError.fromBody(task.error)
  const { error } = task.retention ?? {}
  if (error === undefined) return
  const message = `the backup is stored, but old backups were not removed: ${error.message}`
  throw JangadaError.fromBody({ ...error, message })
}

const runTask = async (args: GlobalArguments, source: BackupSource, request: Request) =>
  report(args, await awaitTask(args, source, request))

/** Unless the arguments are about one repository, works on each target in turn. One that fails does not stop the others. */
async function runOnTargets(
  args: SourceArguments,
  request: Request,
  sourceOfOne: () => Promise<BackupSource>,
): Promise<void> {
  const { environment, json, target } = args
  const isForOne = json || target !== undefined || 'backup' in request || hasSourceOptions(args)
  const targets = isForOne ? [] : (await openNode(args).getBackupStatus()).targets
  if (targets.length <= 1) return runTask(args, await sourceOfOne(), request)
  for (const { url } of targets) {
    environment.stderr(`${url}:\n`)
    await runTask(args, { url }, request).catch((error: unknown) => {
      if (!isJangadaError(error) || environment.signal.aborted) throw error
      printError(error, false, environment)
      args.setExitCode(1)
    })
  }
}

/** Says which backup a restore takes, and asks if there is a doubt. Resolves with its id. */
async function agreeOnBackup(args: GlobalArguments, source: BackupSource, request: Request) {
  const task = await awaitTask(args, source, { ...request, isDryRun: true })
  if (task.error !== undefined) report(args, task)
  args.environment.stderr([...task.notes, ...warningLines(task)])
  if (warningLines(task).length > 0) await confirm(args)
  return task.backup ?? ''
}

const defaults = {
  cron: '0 3 * * *',
  timeZone: 'UTC',
  volumes: ['*'],
  excluded: [],
  keep: { last: 3, daily: 7, weekly: 4, monthly: 6 },
}

const kept = (what: string, count: number) =>
  wholeNumber(`Number of ${what} to keep (default: ${count})`, 0, 1000)

const add = defineCommand({
  command: 'add <target>',
  describe: 'Make backups to a repository on a schedule, or change the given settings',
  builder: (yargs) =>
    yargs
      .positional('target', word(targetHelp))
      .options({
        cron: text(`When backups begin (default: ${defaults.cron})`),
        'time-zone': text(`Time zone of --cron (default: ${defaults.timeZone})`),
        'keep-last': kept('the newest backups', defaults.keep.last),
        'keep-daily': kept('daily backups', defaults.keep.daily),
        'keep-weekly': kept('weekly backups', defaults.keep.weekly),
        'keep-monthly': kept('monthly backups', defaults.keep.monthly),
        volume: repeatableText('Only volumes with this pattern; may be repeated (default: all)'),
        exclude: repeatableText(
          'Leave out volumes or SERVICE:PATH with this pattern; may be repeated',
        ),
        ...sourceOptions,
      })
      .example('$0 backup add s3://backups/jangada --cron "0 */6 * * *"', '')
      .epilogue(secretsHelp),
  handler: async (args) => {
    const node = openNode(args)
    const source = await sourceOf(args, true)
    // A default must not replace a longer retention: the next backup would delete the older ones.
    const { targets } = await node.getBackupStatus()
    const old = targets.find(({ url }) => url === source.url)?.settings ?? defaults
    const { cron = old.cron, 'time-zone': timeZone = old.timeZone } = args
    const { volume: volumes = old.volumes, exclude: excluded = old.excluded } = args
    const keep = { ...old.keep }
    for (const period of ['last', 'daily', 'weekly', 'monthly'] as const)
      keep[period] = args[`keep-${period}`] ?? keep[period]
    const settings = { cron, timeZone, keep, volumes, excluded }
    const added = await node.addBackupTarget({ source, settings })
    args.environment.stderr(cronWarnings(cron).map((reason) => `warning: ${reason}`))
    printResult(args, added, addedLines(added))
  },
})

function addedLines({ target, volumes, stops, leftOut }: AddedBackupTarget): string[] {
  const stopLines = stops.map(({ units, bytes }) => {
    const time =
      bytes === undefined ? '' : ` for about ${durationText(restartMs + bytes / copyBytesPerMs)}`
    return `Each backup stops ${listNames(units)}${time}. With x-copies, it would stop nothing`
  })
  return [
    `Backups of the cluster and ${countText(volumes.length, 'volume')} go to ${target.url}, next at ${utcText(target.dueMs)}`,
    ...stopLines,
    ...omissionLines(leftOut),
    'Keep the passphrase outside the cluster: without it, nobody can read the backups',
    `next: jangada backup run ${target.url}`,
  ]
}

/** Lists a repository. Unless the output is JSON, says what the newest backups lack. */
async function listOne(args: GlobalArguments, source: BackupSource) {
  const { url } = source
  const node = openNode(args)
  const { backups, unreadable } = await node.listBackups({ source })
  if (unreadable.length > 0) {
    args.environment.stderr(
      `warning: the list may lack backups, because these snapshots of ${url} cannot be read: ${listNames(unreadable)}\n`,
    )
    args.setExitCode(1)
  }
  if (!args.json) args.environment.stderr(backups.flatMap(gapLines))
  return backups.map((each) => ({ ...each, url }))
}

/** A target that is out of reach must not hide the backups of the others. Rejects if none can be listed. */
async function listEach(args: GlobalArguments, sources: readonly BackupSource[]) {
  const results = await Promise.allSettled(sources.map((source) => listOne(args, source)))
  const lists = results.filter((result) => result.status === 'fulfilled')
  for (const [at, result] of results.entries()) {
    if (result.status === 'fulfilled') continue
    if (lists.length === 0) throw result.reason
    args.environment.stderr(
      `warning: the list lacks the backups of ${sources[at]?.url}: ${describeError(result.reason)}\n`,
    )
    args.setExitCode(1)
  }
  return lists.flatMap(({ value }) => value)
}

function gapLines({ id, gaps }: BackupRow): string[] {
  const { missing = [], leftOut = [] } = gaps ?? {}
  const lines = [
    ...(missing.length > 0 ? [`Missing: ${missing.join(', ')}`] : []),
    ...omissionLines(leftOut),
  ]
  return lines.map((line) => `${id}: ${line}`)
}

function verificationText(
  { succeededMs, dueMs, failure }: NonNullable<AddedBackupTarget['target']['verification']>,
  nowMs: number,
): string {
  const last =
    succeededMs === undefined ? 'never verified' : `verified ${agoText(succeededMs, nowMs)}`
  const failed = failure ? `; the last one has failed: ${failure.message}` : ''
  return `${last}; a verification is due at ${utcText(dueMs)}${failed}`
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
    const { environment, json, target } = args
    const node = openNode(args)
    const { targets, task } = await node.getBackupStatus()
    const nowMs = environment.wallMs()
    for (const { url, dueMs, failure, retentionFailure, verification } of json ? [] : targets) {
      const failed = failure ? `; the last one has failed: ${failure.message}` : ''
      environment.stderr(`${url}: a backup is due at ${utcText(dueMs)}${failed}\n`)
      if (retentionFailure !== undefined)
        environment.stderr(`${url}: old backups were not removed: ${retentionFailure.message}\n`)
      if (verification !== undefined)
        environment.stderr(`${url}: ${verificationText(verification, nowMs)}\n`)
      if (failure ?? retentionFailure) environment.stderr(`next: jangada backup run ${url}\n`)
      if (verification?.failure) environment.stderr(`next: jangada backup verify ${url}\n`)
    }
    if (!json && task && !task.endedMs)
      environment.stderr(`a ${task.kind} runs: ${progressText(task)}\n`)
    const sources =
      target === undefined ? targets.map(({ url }) => ({ url })) : [await sourceOf(args)]
    const backups = await listEach(args, sources)
    if (json) return printJson(environment, { targets, task, backups })
    const next = `there are no backups\nnext: ${targets[0] ? `jangada backup run ${targets[0].url}` : 'jangada backup add TARGET'}`
    printTable<(typeof backups)[number]>(
      args,
      [
        { name: 'id', cell: ({ id }) => id },
        { name: 'started', cell: ({ startedMs }) => utcText(startedMs) },
        { name: 'age', cell: ({ startedMs }) => agoText(startedMs, nowMs) },
        { name: 'state', cell: ({ state }) => state },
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
  builder: (yargs) => yargs.positional('target', eachTarget).example('$0 backup run', ''),
  handler: (args) =>
    runOnTargets(args, { kind: 'backup' }, async () =>
      args.target ? { url: urlOf(args, args.target) } : sourceOf(args),
    ),
})

const verify = defineCommand({
  command: 'verify [target]',
  describe: 'Check a repository, and read all data of one backup',
  builder: (yargs) =>
    yargs
      .positional('target', eachTarget)
      .options({ backup: backupOption, ...sourceOptions })
      .example('$0 backup verify', '')
      .epilogue(secretsHelp),
  handler: ({ backup, ...args }) =>
    runOnTargets(args, { kind: 'verify', ...(backup && { backup }) }, () => sourceOf(args)),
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
        as: text('With --volume: the volume that gets the data. The original stays as it is'),
        backup: backupOption,
        existing: choice('What to do with volumes that exist', ['keep', 'replace'] as const),
        ...ownerOption,
        ...yesOption,
        ...sourceOptions,
      })
      .example('$0 backup restore --volume shop_db --as staging_db', '')
      .example('$0 backup restore --volume shop_db --existing replace', '')
      .epilogue(`Records that exist stay as they are. Replaced data is set aside. ${secretsHelp}`),
  handler: async (args) => {
    const { all, project, volume, as, backup, existing } = args
    if ([all, project, volume].filter(Boolean).length !== 1)
      throw usageError('give one of --all, --project and --volume')
    if (as !== undefined && (!as || !volume)) throw usageError('write --volume NAME --as NAME')
    if (backup === '') throw usageError('--backup needs an id', 'jangada backup ls')
    const source = await sourceOf(args)
    const request: Request = {
      kind: 'restore',
      isOwnerOff: args['owner-is-off'] === true,
      ...(project && { project }),
      ...(volume && { volume }),
      ...(as && { as }),
      ...(existing && { existing }),
    }
    const id = backup ?? (await agreeOnBackup(args, source, request))
    const task = await awaitTask(args, source, { ...request, backup: id })
    // The dry run has shown the warnings.
    report(args, backup === undefined && !args.json ? { ...task, warnings: [] } : task)
  },
})

const cancel = defineCommand({
  command: 'cancel',
  describe: 'End the backup, verification or restore that runs',
  builder: (yargs) => yargs.example('$0 backup cancel', ''),
  handler: async (args) => {
    const status = await openNode(args).cancelBackupTask()
    printResult(args, status, `Cancelled: ${status.task?.kind}\n`)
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
    printResult(args, status, `Target ${url} removed; its backups stay there\n`)
  },
})

export const backup = defineGroup(
  'backup',
  'Back up the cluster with its volumes, and restore it',
  [add, ls, run, verify, restore, cancel, rm],
)
