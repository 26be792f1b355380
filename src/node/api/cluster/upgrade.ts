/**
 * Upgrades the `jangada` binary of all machines, or a system image. These routes only record the request; the leader
 * carries it out.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { architectures } from '../../../base/machines/architecture.ts'
import { machinesWithBinary } from '../../../base/machines/binaries.ts'
import {
  type ImageManifest,
  imageIdOf,
  isSha256,
  toImageId,
} from '../../../base/machines/image-manifest.ts'
import { binaryFeatureLevel, firstFeatureLevel } from '../../../core/records/features.ts'
import {
  clusterSettings,
  machines,
  members,
  reboots,
  storedBinaries,
  systemImages,
  upgradedMachines,
  upgrades,
} from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { Binary, Release, UpgradeRecord } from '../../../core/records/schemas/upgrade.ts'
import type { Operation } from '../../../core/store/types.ts'
import {
  binariesToStore,
  toBinaryRelease,
  withOtherArchitectures,
} from '../../../core/upgrade/binaries.ts'
import {
  type ReleaseIdentity,
  isSameRelease,
  isUpgradableName,
  renamesForRollback,
  toRelease,
  versionName,
} from '../../../core/upgrade/image-versions.ts'
import { sortForUpgrade, type UpgradeTarget } from '../../../core/upgrade/next-step.ts'
import { requireNoReboot } from '../../../core/upgrade/reboot.ts'
import {
  acceptUpgrade,
  describeTarget,
  requireMayStart,
  revertUpgrade,
  startUpgrade,
  type UpgradeConditions,
} from '../../../core/upgrade/requests.ts'
import {
  lastUpgrade,
  pauseUpgrades,
  resumeUpgrades,
  upgradeName,
  type Upgrades,
  withLastUpgrade,
} from '../../../core/upgrade/upgrades.ts'
import type { ProgramManager, ProgramFile } from '../../../ports/host/program.ts'
import { readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { findUnmovableUnits } from '../../cluster-state/drain-progress.ts'
import { manifestOf, readImageVersions } from '../../cluster-state/image-versions.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  commitAndAwaitApplied,
  readLocalRecord,
  readRecord,
  type RecordReader,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { QuorumReport } from '../../leader/voters/quorum-report.ts'
import {
  type ImageMachine,
  readImageMachines,
  toUpgradeMachines,
} from '../../leader/upgrade/machines.ts'
import { type BootFileStore, receiveBinaries } from '../../upgrade/binary-upload.ts'
import {
  type ImagePlanResponse,
  imagePlanResponseSchema,
  type UpgradeResponse,
  upgradeResponseSchema,
} from '../operation-response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Route, route, asByteStream } from '../route.ts'
import { readMemberView } from '../status/status.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { afterUpload } from '../../assets/after-upload.ts'
import { readUpgrades, readUpgradesToChange } from '../../cluster-state/maintenance.ts'
import { assertPresent } from '../../../base/assert.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'

/** More than ten times the size of a binary. */
const binaryBytesMax = 2 * 1024 ** 3

const intervalMsMax = 7 * 86_400_000

const startQuery = Type.Object({
  sha256: Type.String({
    maxLength: 1024,
    description: 'The SHA-256 of each binary in the body, in lower-case hex, separated by commas.',
  }),
  size: Type.String({
    maxLength: 1024,
    description: 'The size of each binary in the body, in bytes, separated by commas.',
  }),
  interval: Type.Integer({
    minimum: 0,
    maximum: intervalMsMax,
    default: 10_000,
    description: 'The pause between upgrading one machine and the next, in milliseconds.',
  }),
})

const statusQuery = Type.Object({
  plan: Type.Optional(
    Type.Literal('binary', {
      description:
        'Lists the machines for the next binary upgrade, even if the last upgrade was an image upgrade.',
    }),
  ),
})

const imageName = Type.String({ maxLength: 64, description: 'The name of the system image.' })

const imageQuery = Type.Object({
  sha256: Type.String({ description: 'The SHA-256 of the body, in lower-case hex.' }),
  name: imageName,
  interval: startQuery.properties.interval,
})

const planQuery = Type.Object({
  name: imageName,
  root: Type.String({
    pattern: '^[0-9a-f]{64}$',
    description: 'The digest of the new root image.',
  }),
  content: Type.String({
    maxLength: 4096,
    description:
      'The kernel arguments of the new image, then a line `NAME SHA256` for each of its files, sorted.',
  }),
})

const imageRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/upgrade/image',
    access: 'read',
    schema: {
      operationId: 'planImageUpgrade',
      summary: 'The machines that an upgrade of a system image would reboot',
      querystring: planQuery,
      responses: { 200: imagePlanResponseSchema },
    },
    handler: ({ query: { name, root, content } }) => planImageUpgrade(context, name, root, content),
  }),
  route({
    method: 'POST',
    url: '/v1/upgrade/image',
    access: 'admin',
    bodyFormat: 'bytes',
    schema: {
      operationId: 'startImageUpgrade',
      summary:
        'Upgrades a system image to the one in the body, and reboots the machines that use it',
      querystring: imageQuery,
      responses: { 200: upgradeResponseSchema },
    },
    handler: async ({ query: { sha256, name, interval }, body }) => {
      const archive = requireUpload([sha256], body)
      await importAndStart(context, archive, { sha256, image: name, intervalMs: interval })
      return readUpgrade(context)
    },
  }),
]

const binaryRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/upgrade',
    access: 'admin',
    bodyFormat: 'bytes',
    schema: {
      operationId: 'startUpgrade',
      summary:
        'Upgrades all machines to the binaries in the body: one for each architecture, concatenated',
      querystring: startQuery,
      responses: { 200: upgradeResponseSchema },
    },
    handler: async ({ query: { sha256, size, interval }, body }) => {
      const digests = sha256.split(',')
      const chunks = requireUpload(digests, body)
      await uploadAndStart(context, chunks, toFiles(digests, size.split(',')), interval)
      return readUpgrade(context)
    },
  }),
]

export const upgradeRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/upgrade',
    access: 'read',
    schema: {
      operationId: 'getUpgrade',
      summary: 'The last upgrade, with the machines in upgrade order',
      querystring: statusQuery,
      responses: { 200: upgradeResponseSchema },
    },
    handler: ({ query: { plan } }) => readUpgrade(context, { isPlan: plan !== undefined }),
  }),
  ...binaryRoutes(context),
  ...imageRoutes(context),
  ...(
    [
      ['pause', 'pauseUpgrade', 'Pauses the upgrade after the current machine', pauseUpgrades],
      [
        'resume',
        'resumeUpgrade',
        'Continues an upgrade that was paused or has failed',
        resumeUpgrades,
      ],
      [
        'accept',
        'acceptUpgrade',
        'Enables the features that the previous release does not support',
        changeLast(acceptUpgrade),
      ],
      [
        'back',
        'revertUpgrade',
        'Rolls all machines back to the previous release',
        changeLast(revertUpgrade),
      ],
    ] as const
  ).map(([name, operationId, summary, decide]) =>
    route({
      method: 'POST',
      url: `/v1/upgrade/${name}`,
      access: 'admin',
      schema: { operationId, summary, responses: { 200: upgradeResponseSchema } },
      handler: async () => {
        await changeUpgrades(context, decide)
        return readUpgrade(context)
      },
    }),
  ),
]

function toFiles(digests: readonly string[], sizes: readonly string[]): readonly ProgramFile[] {
  const files = digests.map((sha256, index) => ({ sha256, size: Number(sizes[index]) }))
  const isValid = ({ size }: ProgramFile): boolean =>
    Number.isInteger(size) && size > 0 && size <= binaryBytesMax
  if (files.length === sizes.length && files.length <= architectures.length && files.every(isValid))
    return files
  throw badRequest(
    'size= must give the size of each binary: at most 2 GiB, and one for each architecture',
  )
}

function requireUpload(
  digests: readonly string[],
  body: Parameters<typeof asByteStream>[0],
): AsyncIterable<Uint8Array> {
  if (!digests.every(isSha256)) {
    throw badRequest('sha256= must have 64 lower-case hex digits', 'sha256sum FILE prints them')
  }
  const chunks = asByteStream(body)
  if (chunks === undefined)
    throw badRequest('the body must be the file, as application/octet-stream')
  return chunks
}

/**
 * Resolves with the manifest of the image that the machines boot now. Rejects when the cluster cannot begin an upgrade
 * of this image.
 */
async function requireUpgradableImage(
  { store }: ApiContext,
  image: string,
): Promise<ImageManifest> {
  if (!isUpgradableName(image)) {
    throw badRequest(
      `"${image}" cannot be the name of an image that is upgraded`,
      'use at most 55 lower-case letters, digits, dots and hyphens',
    )
  }
  requireNoReboot((await readRecord(store, reboots, 'current'))?.value)
  requireMayStart((await readRecord(store, upgrades, 'current'))?.value, image)
  const { current } = (await readImageVersions(store, image)).manifests
  if (current !== undefined) return current
  throw new JangadaError('JGD_NOT_FOUND', `there is no image ${image} to upgrade`, {
    hint: 'name an image of "jangada boot image ls" with --name, or add the first one with "jangada boot image import"',
  })
}

async function importAndStart(
  context: ApiContext,
  archive: AsyncIterable<Uint8Array>,
  {
    sha256,
    image,
    intervalMs,
  }: { readonly sha256: string; readonly image: string; readonly intervalMs: number },
): Promise<void> {
  const { clock, machineId: source } = context
  // Refuse before the upload, if possible.
  toRelease(await requireUpgradableImage(context, image))
  const name = versionName(image, 'next')
  const manifest = await requireBootFiles(context).storeImageFiles(archive, sha256, name)
  const to = toRelease(manifest)
  const record = {
    v: 1,
    sha256,
    manifest: JSON.stringify(manifest),
    importedMs: clock.wallMs(),
  } as const
  await afterUpload(clock, async () => {
    const running = toRelease(await requireUpgradableImage(context, image))
    const start = changeLast((current, conditions, nowMs) =>
      startUpgrade(current, { image, to, running, source, intervalMs, nowMs }, conditions),
    )
    await changeUpgrades(context, start, systemImages.put(record, name))
  })
}

async function planImageUpgrade(
  context: ApiContext,
  image: string,
  root: string,
  content: string,
): Promise<ImagePlanResponse> {
  await requireUpgradableImage(context, image)
  const to = { sha256: root, imageId: toImageId(content) }
  const rows = await readMachineRows(context, { image, to, state: 'running', absent: [] })
  const ids = new Set(rows.map(({ id }) => id))
  const units = await findUnmovableUnits(await readClusterWithFiles(context), ids, context.clock)
  return { machines: rows.map((row) => ({ ...row, unmovableUnits: units.get(row.id) ?? [] })) }
}

function requireProgram({ program }: ApiContext): ProgramManager {
  if (program !== undefined) return program
  throw new JangadaError('JGD_NOT_FOUND', 'this node does not run from a jangada binary', {
    hint: 'start the upgrade on a machine with an installed binary',
  })
}

function requireBootFiles({ bootFiles }: ApiContext): BootFileStore {
  if (bootFiles !== undefined) return bootFiles
  throw new JangadaError('JGD_NOT_FOUND', 'this node stores no boot files')
}

/** If no machine has the architecture of a file, the cluster only stores the files for its boot nodes. */
async function uploadAndStart(
  context: ApiContext,
  chunks: AsyncIterable<Uint8Array>,
  files: readonly ProgramFile[],
  intervalMs: number,
): Promise<void> {
  const program = requireProgram(context)
  const { store, clock, machineId: source, version } = context
  const { architecture } = program
  const { sha256, size } = await program.running()
  const own = { architecture, sha256, size, version, featureLevel: binaryFeatureLevel }
  const stored = (await readRecord(store, storedBinaries, 'stored'))?.value.binaries ?? []
  const running = toBinaryRelease(withOtherArchitectures(own, stored))
  const decide = (current: UpgradeRecord | undefined, conditions: UpgradeConditions, to: Release) =>
    startUpgrade(current, { to, running, source, intervalMs, nowMs: clock.wallMs() }, conditions)
  const current = (await readRecord(store, upgrades, 'current'))?.value
  const dryRun = async (to: Release) => decide(current, await readConditions(context), to)
  // `dryRun` throws if the upgrade cannot start, so the request is refused before the binary is uploaded.
  await dryRun(running)
  requireNoReboot((await readRecord(store, reboots, 'current'))?.value)
  const binaries = await receiveBinaries(program, () => requireBootFiles(context), chunks, files)
  const present = await readPresentMachines(context)
  const isUpgrade = machinesWithBinary(binaries, present).length > 0
  const to = toBinaryRelease(binaries)
  await afterUpload(clock, async () => {
    const upgrade = isUpgrade ? await dryRun(to) : current
    if ([...binaries, ...present].some((each) => each.architecture !== architecture))
      await storeBinaries(context, [own, ...binaries], upgrade)
    if (isUpgrade)
      await changeUpgrades(
        context,
        changeLast((latest, conditions) => decide(latest, conditions, to)),
      )
  })
}

/** Makes all boot nodes keep the binaries. Those of another architecture are among this node's boot files already. */
async function storeBinaries(
  context: ApiContext,
  added: readonly Binary[],
  upgrade: UpgradeRecord | undefined,
): Promise<void> {
  const { store } = context
  for (const binary of added) {
    const file = await requireProgram(context).find(binary.sha256)
    if (file !== undefined) await requireBootFiles(context).storeFile(file.read(0), binary)
  }
  await commitAndAwaitApplied(store, async () => {
    const stored = await readRecord(store, storedBinaries, 'stored')
    const binaries = binariesToStore(stored?.value.binaries ?? [], added, upgrade)
    return {
      value: undefined,
      compare: [unchanged(storedBinaries.key('stored'), stored)],
      then: [storedBinaries.put({ v: 1, binaries }, 'stored')],
    }
  })
}

const readPresentMachines = async (context: ApiContext): Promise<readonly MachineRecord[]> =>
  (await listRecords(timeSlicedReader(context), machines, 'local')).flatMap(({ value }) =>
    value.status === 'left' ? [] : [value],
  )

type Change<From, To = From> = (from: From, conditions: UpgradeConditions, nowMs: number) => To

function changeLast(decide: Change<UpgradeRecord | undefined, UpgradeRecord>): Change<Upgrades> {
  return (all, conditions, nowMs) =>
    withLastUpgrade(all, decide(lastUpgrade(all), conditions, nowMs))
}

/** Writes the records that `decide` returns. `putImage` is in the same transaction, so a refusal replaces no image. */
async function changeUpgrades(
  context: ApiContext,
  decide: Change<Upgrades>,
  putImage?: Operation,
): Promise<void> {
  const { store, clock } = context
  await commitAndAwaitApplied(store, async () => {
    const { all: before, compare } = await readUpgradesToChange(store)
    const after = decide(before, await readConditions(context), clock.wallMs())
    const replaced = lastUpgrade(before)
    const value = assertPresent(lastUpgrade(after), 'the last upgrade')
    const reboot = await readRecord(store, reboots, 'current')
    if (value.state === 'running') requireNoReboot(reboot?.value)
    const changed = after.find((each) => !before.some((old) => sameJson(old, each))) ?? value
    const state = changed.isEarlier && changed.state === 'done' ? 'resumed' : changed.state
    const message = `upgrade to ${describeTarget(changed)}: ${state}`
    const isNewBinary = value.image === undefined && value.startedMs !== replaced?.startedMs
    const hasNewTarget = !isSameRelease(value.to, replaced?.to)
    // A rollback needs the earlier binary of each architecture.
    if (hasNewTarget && value.to.binaries !== undefined)
      machinesWithBinary(value.to.binaries, await readPresentMachines(context))
    // Only a rollback (`back`) renames images.
    const versions =
      hasNewTarget && value.image !== undefined && putImage === undefined
        ? await readImageVersions(store, value.image)
        : undefined
    const renames = versions?.rename(renamesForRollback(value, versions.manifests))
    const ended = new Set(before.map(upgradeName)).difference(new Set(after.map(upgradeName)))
    return {
      value,
      compare: [...compare, unchanged(reboots.key('current'), reboot), ...(renames?.compare ?? [])],
      then: [
        ...(putImage ? [putImage] : (renames?.operations ?? [])),
        ...after.map((each) => upgrades.put(each, upgradeName(each))),
        ...Array.from(ended, (name) => ({ kind: 'delete', key: upgrades.key(name) }) as const),
        // A new upgrade deletes the records that mark machines as upgraded, so that each machine is checked again. Its
        // binary may have been replaced by hand in the meantime.
        ...(isNewBinary ? [{ kind: 'delete', ...upgradedMachines.range } as const] : []),
        putEvent(context, { kind: 'upgrade.changed', severity: 'info', message }),
      ],
    }
  })
}

const readFeatureLevel = async (store: RecordReader): Promise<number> =>
  (await readLocalRecord(store, clusterSettings, 'cluster'))?.value.featureLevel ??
  firstFeatureLevel

async function readConditions({ store }: ApiContext): Promise<UpgradeConditions> {
  const known = await listRecords(store, machines, 'local')
  return {
    featureLevel: await readFeatureLevel(store),
    lost: known.flatMap(({ value: { id, status } }) => (status === 'lost' ? [id] : [])),
  }
}

async function readUpgrade(context: ApiContext, { isPlan = false } = {}): Promise<UpgradeResponse> {
  const all = await readUpgrades(context.store)
  const upgrade = lastUpgrade(all)
  const earlier = []
  for (const record of all.filter(({ isEarlier }) => isEarlier)) {
    const waiting = (await readMachineRows(context, record)).flatMap(({ id, name, isUpgraded }) =>
      !isUpgraded && record.absent.includes(id) ? name : [],
    )
    if (waiting.length > 0 || record.state !== 'done') earlier.push({ ...toRow(record), waiting })
  }
  return {
    upgrade: upgrade === undefined ? null : toRow(upgrade),
    earlier,
    machines: await readMachineRows(context, isPlan ? undefined : upgrade),
  }
}

type Progress = UpgradeTarget & { readonly to: ReleaseIdentity } & Pick<
    UpgradeRecord,
    'image' | 'machine' | 'turn'
  >

/** The machines that the upgrade applies to. */
async function readMachineRows(
  context: ApiContext,
  upgrade: Progress | undefined,
): Promise<UpgradeResponse['machines']> {
  const store = timeSlicedReader(context)
  const records = {
    machines: (await listRecords(store, machines, 'local')).map(({ value }) => value),
    members: (await listRecords(store, members, 'local')).map(({ value }) => value),
    upgraded: (await listRecords(store, upgradedMachines, 'local')).map(({ value }) => value),
    featureLevel: await readFeatureLevel(store),
  }
  const { leader, voters } = await readMemberView(context)
  // Only the leader knows which members are reachable. Placeholder values are enough here, because the upgrade order
  // does not depend on reachability.
  const quorum: QuorumReport = {
    leader: leader ?? 0,
    term: 0,
    isJoint: false,
    pendingChange: '',
    members: records.members.map(({ memberId }) => ({
      memberId,
      isVoter: voters.some((voter) => voter === memberId),
      isReachable: true,
      silentMs: 0,
      lagMs: 0,
      isAtLeast: false,
      lagEntries: 0,
    })),
  }
  const all = toUpgradeMachines(records, upgrade, quorum)
  const isImage = upgrade?.image !== undefined
  const affected: readonly ImageMachine[] = isImage
    ? await readImageMachines(store, all, records.machines, upgrade)
    : all
  const versions = isImage
    ? await readImageVersionsByMachine(store, records.machines)
    : new Map(records.machines.map(({ id, version }) => [id, version]))
  // After an upgrade, the machines are listed in the order for the next upgrade.
  const direction = upgrade === undefined || upgrade.state === 'done' ? {} : upgrade
  return sortForUpgrade(affected, direction)
    .filter(({ isSkipped, skipReason }) => isSkipped !== true || skipReason !== undefined)
    .map(({ id, name, role, status, architecture, isUpgraded, skipReason }) => ({
      id,
      name,
      role,
      status,
      architecture,
      version: versions.get(id) ?? '',
      isUpgraded,
      isCurrent: upgrade?.state !== 'done' && upgrade?.machine === id && !isUpgraded,
      ...(skipReason !== undefined && { skipReason }),
    }))
}

/** If the cluster no longer has a machine's image, a prefix of the root image's digest serves as the version. */
async function readImageVersionsByMachine(
  store: RecordReader,
  records: readonly MachineRecord[],
): Promise<ReadonlyMap<string, string>> {
  const manifests = (await listRecords(store, systemImages, 'local')).flatMap(
    ({ value }) => manifestOf(value) ?? [],
  )
  const versions = new Map(manifests.map((each) => [imageIdOf(each), each.version]))
  const versionOf = ({ rootImage = '', imageId = '' }: MachineRecord): string =>
    versions.get(imageId) ?? rootImage.slice(0, 12)
  return new Map(records.map((record) => [record.id, versionOf(record)]))
}

const toRow = ({
  image,
  to,
  from,
  isBack,
  state,
  reason,
  startedMs,
  backUntilMs,
}: UpgradeRecord): NonNullable<UpgradeResponse['upgrade']> => ({
  ...(image !== undefined && { image }),
  to,
  from,
  ...(isBack !== undefined && { isBack }),
  state,
  reason,
  startedMs,
  ...(backUntilMs !== undefined && { backUntilMs }),
})
