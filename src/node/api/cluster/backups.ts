/** The targets of backups, the backups in a repository, and the task that makes, verifies or restores one. */
import * as Type from 'typebox'
import { toBase64, utf8 } from '../../../base/encoding/bytes.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { globMatcher } from '../../../base/text/glob.ts'
import { backupTargets, backupTasks, machines } from '../../../core/records/keyspace.ts'
import { withKnownFields } from '../../../core/records/schema-guard.ts'
import * as schemas from '../../../core/records/schemas/backup.ts'
import { readCoverage } from '../../backups/coverage.ts'
import * as tasks from '../../backups/tasks.ts'
import { backupListSchema } from '../../backups/worker.ts'
import { afterCommit } from '../../cluster-state/batches.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { commitAndAwaitApplied, readRecord, unchanged } from '../../cluster-state/record-access.ts'
import { readCa } from '../../enrol/ca.ts'
import { situationFor, wholeSetOf } from '../../../core/volumes/begin.ts'
import { partOf, stoppingUnitsOf } from '../../../core/volumes/bundles.ts'
import { readVolumeModel } from '../../volumes/operations.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { list, namedSchema, string, strings } from '../fields.ts'
import { findMachine } from '../machines/find-machine.ts'
import type { Shape } from '../responses.ts'
import { type Route, route } from '../route.ts'
import { requireNextRun } from '../../workloads/schedules/calendar.ts'

const secret = Type.String({ minLength: 1, maxLength: 8192, pattern: '^[^\\0]*$' })
const sourceSchema = namedSchema('BackupSource', 'A target of this cluster needs only `url`.', {
  url: Type.String({
    maxLength: 512,
    description: '`/DIRECTORY`, `s3://BUCKET[/PATH]` or `sftp://USER@HOST[:PORT]/DIRECTORY`.',
  }),
  machine: Type.Optional(string('The voter with the directory, or `*`. By default, this node.')),
  passphrase: Type.Optional(secret),
  s3: Type.Optional(
    Type.Object({
      endpoint: Type.String({ maxLength: 256, pattern: '^https?://[\\w.:-]+$' }),
      region: Type.String({ pattern: '^[\\w-]{0,64}$' }),
      keyId: secret,
      secretKey: secret,
    }),
  ),
  ssh: Type.Optional(
    Type.Object({
      privateKey: secret,
      hostKeys: Type.Array(Type.String({ pattern: '^[\\w@.-]{1,64} [\\w+/=]{1,2048}$' }), {
        minItems: 1,
        maxItems: 8,
      }),
    }),
  ),
})
export type BackupSource = Shape<typeof sourceSchema>

const targetSchema = namedSchema('BackupTarget', 'A repository to which the cluster writes.', {
  ...Type.Pick(schemas.backupTargetSchema, [
    'url',
    'machine',
    'settings',
    'dueMs',
    'success',
    'failure',
    'retentionFailure',
    'verification',
  ]).properties,
})
const taskSchema = namedSchema('BackupTask', 'It has ended when it has `endedMs`.', {
  ...Type.Omit(schemas.backupTaskSchema, ['v', 'sealed', 'saved']).properties,
})
export type BackupTaskRow = Shape<typeof taskSchema>
const statusSchema = namedSchema('BackupStatus', 'The targets, and the running or last task.', {
  targets: list(targetSchema),
  task: Type.Optional(taskSchema),
})
export type BackupStatus = Shape<typeof statusSchema>
const addedSchema = namedSchema('AddedBackupTarget', 'What a backup to the target will do.', {
  target: targetSchema,
  volumes: strings('The volumes that a backup has now.'),
  leftOut: list(schemas.omissionSchema, 'All other data that the units keep.'),
  stops: list(
    Type.Object({ units: list(string()), bytes: Type.Optional(Type.Number()) }),
    'These units have no pool, and stop while their machine copies `bytes`.',
  ),
})
export type AddedBackupTarget = Shape<typeof addedSchema>

export type BackupRow = Shape<typeof backupListSchema>['backups'][number]

const taskBody = Type.Object({ source: sourceSchema, request: schemas.backupRequestSchema })

export const backupRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/backup',
    access: 'admin',
    schema: {
      operationId: 'getBackupStatus',
      summary: 'The targets of backups, and the current task',
      responses: { 200: statusSchema },
    },
    handler: () => readStatus(context),
  }),
  route({
    method: 'POST',
    url: '/v1/backup/targets',
    access: 'admin',
    schema: {
      operationId: 'addBackupTarget',
      summary: 'Checks or creates a repository, and makes backups to it',
      body: Type.Object({ source: sourceSchema, settings: schemas.backupSettingsSchema }),
      responses: { 200: addedSchema },
    },
    handler: async ({ body: { source, settings } }) => ({
      target: withKnownFields(targetSchema, await addTarget(context, source, settings)),
      ...(await planBackup(context, settings)),
    }),
  }),
  route({
    method: 'DELETE',
    url: '/v1/backup/targets',
    access: 'admin',
    schema: {
      operationId: 'deleteBackupTarget',
      summary: 'Ends the backups to a target, and leaves its repository as it is',
      querystring: Type.Object({ url: string('The target.') }),
      responses: { 200: statusSchema },
    },
    handler: ({ query: { url } }) =>
      removeTarget(context, url).then(() => readChangedStatus(context)),
  }),
  route({
    method: 'POST',
    url: '/v1/backup/list',
    access: 'admin',
    schema: {
      operationId: 'listBackups',
      summary: 'Lists the backups in a repository, the newest first',
      body: Type.Object({ source: sourceSchema }),
      responses: { 200: backupListSchema },
    },
    handler: async ({ body }) => {
      const { place, voters } = await resolve(context, body.source)
      const request = { sealed: place.sealed, creates: false }
      return context.listBackups(voters[0] ?? '', request)
    },
  }),
]

export const backupTaskRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/backup/task',
    access: 'admin',
    schema: {
      operationId: 'startBackupTask',
      summary: 'Begins to make, verify or restore a backup',
      body: taskBody,
      responses: { 200: taskSchema },
    },
    handler: async ({ body }) => withKnownFields(taskSchema, await startTask(context, body)),
  }),
  route({
    method: 'DELETE',
    url: '/v1/backup/task',
    access: 'admin',
    schema: {
      operationId: 'cancelBackupTask',
      summary: 'Cancels the task that runs',
      responses: { 200: statusSchema },
    },
    handler: () => cancelTask(context).then(() => readChangedStatus(context)),
  }),
]

const readChangedStatus = (context: ApiContext) =>
  readStatus(context).catch((error: unknown) => {
    throw afterCommit(error)
  })

async function readStatus({ store }: ApiContext) {
  const targets = (await listRecords(store, backupTargets, 'linearizable')).map(
    (each) => each.value,
  )
  const task = (await readRecord(store, backupTasks, 'current'))?.value
  return withKnownFields(statusSchema, { targets, ...(task && { task }) })
}

const startTask = (context: ApiContext, body: Type.Static<typeof taskBody>) =>
  commitAndAwaitApplied(context.store, async () => {
    const { source, request } = withKnownFields(taskBody, body)
    if (request.project !== undefined && request.volume !== undefined)
      throw badRequest('give either a project or a volume')
    if (request.as !== undefined && request.volume === undefined)
      throw badRequest('another name needs a volume', 'give --volume NAME with --as')
    if (request.isDryRun === true && request.kind !== 'restore')
      throw badRequest('only a restore has a dry run')
    // Backups go only to the cluster's own targets.
    const from = request.kind === 'backup' ? { url: source.url } : source
    const { place, guard } = await resolve(context, from)
    const last = await readRecord(context.store, backupTasks, 'current')
    const begin = tasks.decideBegin(context, last, { ...request, ...place })
    return { ...begin, compare: [...begin.compare, guard] }
  })

const cancelTask = (context: ApiContext): Promise<void> =>
  commitAndAwaitApplied(context.store, async () => {
    const last = await readRecord(context.store, backupTasks, 'current')
    if (last && !last.value.endedMs) return tasks.decideEnd(context, last, tasks.cancelled)
    throw new JangadaError('JGD_NOT_FOUND', 'no backup, verification or restore is running')
  })

async function requireTarget({ store }: ApiContext, url: string) {
  const found = await readRecord(store, backupTargets, tasks.targetKeyOf(url))
  if (found !== undefined) return found
  const hint = '"jangada backup ls" lists the targets'
  throw new JangadaError('JGD_NOT_FOUND', 'the cluster has no such target', { hint })
}

/** The patterns are strict, because the parts become arguments of ssh. Errors never quote the URL: it may have a password. */
function requireValidUrl({ url, s3, ssh }: BackupSource): void {
  const isValid = ssh
    ? !s3 && /^sftp:\/\/\w[\w.-]*@\w[\w.-]*(:\d{1,5})?\/[\w.~/@+-]+$/.test(url) && URL.canParse(url)
    : (s3 ? /^s3:\/\/\w[\w./-]*$/ : /^\/[^\0\n]+$/).test(url)
  if (isValid) return
  const forms = '/DIRECTORY, s3://BUCKET[/PATH] or sftp://USER@HOST[:PORT]/DIRECTORY'
  throw badRequest('the target is not valid, or lacks its keys', `write ${forms}`)
}

/** The sealed access to a repository, and the voters that can reach it. `guard` fails after a rotation of the CA. */
async function resolve(context: ApiContext, source: BackupSource) {
  const { store, crypto } = context
  const { url, passphrase, s3, ssh } = source
  const ca = await readCa(store)
  const all = await listRecords(store, machines, 'local')
  const records = { machines: new Map(all.map(({ value }) => [value.id, value])) }
  const given = async () => {
    requireValidUrl(source)
    const plain = utf8(JSON.stringify({ url, passphrase, s3, ssh }))
    const sealed = toBase64(await crypto.seal(crypto.publicKeyOf(ca.value.certificatePem), plain))
    const name = url.startsWith('/') ? (source.machine ?? context.machineId) : '*'
    return { sealed, machine: name === '*' ? undefined : findMachine(records, name).id }
  }
  const { sealed, machine } =
    passphrase === undefined ? (await requireTarget(context, url)).value : await given()
  const voters = (await tasks.readyVoters(store)).filter((id) => id === (machine ?? id))
  const place = { url, sealed, ...(machine && { machine }) }
  if (voters.length > 0) return { place, voters, guard: unchanged(ca.key, ca) }
  const name = records.machines.get(machine ?? '')?.name ?? 'its machine'
  if (records.machines.get(machine ?? '')?.status === 'lost')
    throw new JangadaError('JGD_BACKUP_TARGET', `${url} is a directory on ${name}, which is lost`, {
      hint: `bring ${name} back, or use another target`,
    })
  const hint = 'only voters may see the passphrase; "jangada cluster quorum" lists them'
  throw new JangadaError('JGD_BACKUP_TARGET', `${name} is not a ready voter`, { hint })
}

/** Every voter that may get a task must be able to open the repository. It is created only if none finds another fault. */
async function checkRepository(context: ApiContext, source: BackupSource): Promise<void> {
  const { place, voters } = await resolve(context, source)
  const listOn = async (id: string, creates = false) => {
    const name = (await readRecord(context.store, machines, id))?.value.name
    return context.listBackups(id, { sealed: place.sealed, creates }).catch((error: unknown) => {
      if (!isJangadaError(error)) throw error
      throw JangadaError.fromBody({ ...error.toBody(), message: `on ${name}, ${error.message}` })
    })
  }
  const results = await Promise.allSettled(voters.map((id) => listOn(id)))
  const errors = results.flatMap((each): unknown[] => ('reason' in each ? [each.reason] : []))
  const isAbsent = (error: unknown): boolean => isJangadaError(error, 'JGD_BACKUP_NO_REPOSITORY')
  const fault = errors.find((error) => !isAbsent(error) || errors.length < voters.length)
  if (fault !== undefined) throw fault
  if (errors.length === 0) return
  await listOn(voters[0] ?? '', true)
  await Promise.all(voters.slice(1).map((id) => listOn(id)))
}

async function addTarget(context: ApiContext, source: BackupSource, given: schemas.BackupSettings) {
  const { store, clock } = context
  const settings = withKnownFields(schemas.backupSettingsSchema, given)
  const wrong = [...given.volumes, ...given.excluded].find((each) => !globMatcher(each))
  if (wrong !== undefined) throw badRequest(`${wrong} is not a pattern such as shop_*`)
  const decide = async () => {
    const { place, guard } = await resolve(context, source)
    const all = await listRecords(store, backupTargets, 'local')
    const found = all.find(({ value }) => value.url === source.url)
    if (found === undefined && all.length >= schemas.backupTargetsMax)
      throw new JangadaError('JGD_TOO_MANY', `the limit is ${schemas.backupTargetsMax} targets`)
    const { success, failure, retentionFailure, verification } = found?.value ?? {}
    const activeSinceMs = clock.wallMs()
    const value: schemas.BackupTarget = {
      v: 1,
      ...place,
      settings,
      activeSinceMs,
      handledRanges: [],
      ...(success && { success }),
      ...(failure && { failure }),
      ...(retentionFailure && { retentionFailure }),
      ...(verification && { verification }),
      dueMs: await requireNextRun(settings, activeSinceMs),
    }
    const key = tasks.targetKeyOf(source.url)
    const message = `backups go to ${source.url}`
    const event = putEvent(context, { kind: 'backup.target-changed', severity: 'info', message })
    const compare = [guard, unchanged(backupTargets.key(key), found)]
    return { value, compare, then: [backupTargets.put(value, key), event] }
  }
  await decide()
  await checkRepository(context, source)
  return commitAndAwaitApplied(store, decide)
}

const removeTarget = (context: ApiContext, url: string): Promise<void> =>
  commitAndAwaitApplied(context.store, async () => {
    const found = await requireTarget(context, url)
    const last = await readRecord(context.store, backupTasks, 'current')
    const isInUse = last?.value.url === url && last.value.endedMs === undefined
    if (isInUse) tasks.requireNoTask(last)
    // The worker of a routine verification stops when its record is gone.
    const keys = isInUse ? [found.key, last.key] : [found.key]
    const deletions = keys.map((key) => ({ kind: 'delete', key }) as const)
    const message = `backups no longer go to ${url}`
    const event = putEvent(context, { kind: 'backup.target-changed', severity: 'info', message })
    const compare = [unchanged(found.key, found), unchanged(backupTasks.key('current'), last)]
    return { value: undefined, compare, then: [...deletions, event] }
  })

async function planBackup(context: ApiContext, settings: schemas.BackupSettings) {
  const { model } = await readVolumeModel(context)
  const { volumes, leftOut } = await readCoverage(context, settings)
  const bundles = new Map(
    volumes.map((name) => model.situationOf(name)).map((each) => [each.records[0], each]),
  )
  const stops = [...bundles.values()].flatMap((situation) => {
    const request = { kind: 'export', volume: '', exported: volumes } as const
    const { bundle, records } = situationFor(request, situation)
    const copied = records.map(({ name }) => name)
    const units = stoppingUnitsOf(partOf(bundle, copied))
    if (units.length === 0 || wholeSetOf(situation) !== undefined) return []
    const sizes = records.map(({ machine, name }) => context.volumeClient.measure(machine, name))
    return Promise.all(sizes).then(
      (each) => ({ units, bytes: each.reduce((a, b) => a + b, 0) }),
      () => ({ units }),
    )
  })
  return { volumes, leftOut, stops: await Promise.all(stops) }
}
