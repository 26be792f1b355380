/** Uploads the files and secrets of a plan's services, and builds their images. */
import { resolvePath, resolveWithHome, relativePath } from '../../../base/text/paths.ts'
import type { Architecture } from '../../../base/machines/architecture.ts'
import {
  architectureOfBuiltImage,
  blobImageName,
  blobOfImage,
  type BlobSource,
} from '../../../base/units/blobs.ts'
import { toBase64, toHex, utf8 } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { sha1 } from '../../../base/encoding/sha1.ts'
import { machineResolver, specOf, storedSecretName } from '../../../core/compose/deployment.ts'
import { nullDevice, projectServicesMax } from '../../../base/units/projects.ts'
import type {
  BlobMountPlan,
  BuildPlan,
  ProjectPlan,
  SecretPlan,
  ServicePlan,
} from '../../../core/compose/plan.ts'
import { isPrivilegedService } from '../../../core/compose/project.ts'
import type { Resolved } from '../../../core/compose/unit-file.ts'
import { problemText } from '../../../core/compose/values.ts'
import { isWithin } from '../../../core/units/data-paths.ts'
import type {
  BuildLine,
  ProjectInputs,
  ServiceSpec,
} from '../../../node/api/projects/response-schemas.ts'
import type { PackedBlob, ProjectFiles } from '../../../ports/files/blobs.ts'
import { usageError } from '../command.ts'
import { sizeText } from '../format.ts'
import type { NodeClient } from '../node-client.ts'
import { jsonLines } from '../json-lines.ts'

/**
 * The size limit for uploading a mounted path. It does not apply to paths given with `--upload`. A larger directory is
 * usually the data of a database that once ran on this computer.
 */
const uploadBytesMax = 16 * 2 ** 20
/** The cluster enforces the same limit. */
const secretBytesMax = 65_536
/** In base64, these fit into the body of one request. */
const secretBatchBytesMax = 8 * secretBytesMax

export interface PrepareOptions {
  readonly node: NodeClient
  readonly files: ProjectFiles
  /** The images of its services are reused if the build inputs are unchanged. */
  readonly current: ProjectInputs
  /** Paths that are uploaded whatever their size, relative to the working directory. */
  readonly uploadPaths: readonly string[]
  readonly rebuilds: boolean
  /** If false, a service keeps its deployed image even if the build inputs have changed. */
  readonly mayBuild: boolean
  readonly progress: (line: string) => void
  readonly withProgress: (
    chunks: AsyncIterable<Uint8Array>,
    bytes: number,
  ) => AsyncIterable<Uint8Array>
}

type BuildRecord = NonNullable<ServiceSpec['build']>

/**
 * Uploads, builds and stores what the services need. Resolves with the service records to deploy. No unit changes yet.
 */
export async function prepareServices(
  plan: ProjectPlan,
  options: PrepareOptions,
  services = plan.services,
): Promise<readonly ServiceSpec[]> {
  const machines = machineResolver(plan, options.current.machines)
  // Everything is checked before the first slow step.
  const packed = new Map<BlobMountPlan, PackedBlob>()
  for (const mount of services.flatMap(({ blobMounts }) => blobMounts))
    packed.set(mount, await packMount(mount, options))
  const secrets = services.flatMap((service) => service.secrets).map(requireSecretFits)
  const digests = new Map<BlobMountPlan, string>()
  for (const [mount, blob] of packed)
    digests.set(mount, await upload(blob, await blob.digest(), mount.displayName, options))
  const builds = new Map<string, BuildRecord>()
  for (const { image } of services) {
    if (typeof image === 'string' || builds.has(image.service)) continue
    const users = services.filter(
      (each) => typeof each.image !== 'string' && each.image.service === image.service,
    )
    const architecture = users.find((each) => each.architecture)?.architecture
    const reusable = reusableBuilds(plan, users, options).filter(
      (each) => architecture === undefined || architectureOfBuiltImage(each.image) === architecture,
    )
    builds.set(
      image.service,
      await build(
        plan.name,
        { ...image, ...(architecture && { architecture }) },
        reusable,
        options,
      ),
    )
  }
  const secretNames = await storeSecrets(plan.name, secrets, options.node)
  const resolved: Resolved = {
    digestOf: (mount) => digests.get(mount) ?? '',
    secretNameOf: (secret) => secretNames[secrets.indexOf(secret)] ?? '',
    imageOf: ({ service }) => builds.get(service)?.image ?? '',
    ...machines,
  }
  return services.map((service) => {
    const { image } = service
    const built = typeof image === 'string' ? undefined : builds.get(image.service)
    return {
      ...specOf(plan, service, resolved),
      ...(built && { build: built }),
      ...(typeof image !== 'string' &&
        image.imageName !== '' && { builtImageName: image.imageName }),
    }
  })
}

/**
 * Throws JGD_COMPOSE_INVALID if the plan would send the cluster a file whose real path is outside `allowedPaths`: the user may
 * not have written the Compose file, and others can read what it sends. `readPaths` are the files whose content is in the
 * plan, such as secrets. Links below an uploaded directory need no check, because they are uploaded as links.
 */
export function requireFilesInside(
  allowedPaths: readonly string[],
  { services }: ProjectPlan,
  readPaths: readonly string[],
  files: ProjectFiles,
): void {
  const realPathOf = (path: string): string =>
    files.realPath(resolvePath(files.workingDirectory, path))
  const allowed = [...allowedPaths, nullDevice].map(realPathOf)
  const sources = services.flatMap(({ blobMounts, image }) => [
    ...blobMounts.map(({ source }) => source),
    ...(typeof image === 'string' ? [] : [image.context]),
  ])
  const packedPaths = sources.flatMap((source) => (source.kind === 'text' ? [] : source.path))
  const outside = [...packedPaths, ...readPaths]
    .filter((path) => files.kindOf(path) !== undefined)
    .map(realPathOf)
    .filter((path) => !allowed.some((each) => isWithin(path, each)))
  if (outside.length === 0) return
  const paths = [...new Set(outside)]
  throw new JangadaError(
    'JGD_COMPOSE_INVALID',
    `the project would send files from outside its directory: ${paths.join(', ')}`,
    { hint: `if the cluster may have them, add: --upload ${paths.join(' --upload ')}` },
  )
}

async function packMount(
  { source, displayName, at }: BlobMountPlan,
  { files, uploadPaths }: PrepareOptions,
): Promise<PackedBlob> {
  // The display name is relative to the project's directory, but the options are relative to the working directory.
  const isNameUsable =
    source.kind !== 'path' ||
    resolveWithHome(files.homeDirectory, files.workingDirectory, displayName) === source.path
  const path = isNameUsable ? displayName : relativePath(files.workingDirectory, source.path)
  const volumeHint = `to start with an empty volume in its place: --volume ${path}`
  const refuse = (reason: string, hint = volumeHint): never => {
    throw new JangadaError('JGD_COMPOSE_INVALID', problemText({ ...at, reason }), { hint })
  }
  const blob = await files.pack(source).catch((error: unknown) => refuse((error as Error).message))
  const isChosen =
    source.kind === 'path' &&
    uploadPaths.some((each) => resolvePath(files.workingDirectory, each) === source.path)
  if (blob.bytes <= uploadBytesMax || isChosen) return blob
  return refuse(
    `${displayName} has ${sizeText(blob.bytes)}, and may be the data of a service that ran on this computer`,
    `to upload it anyway: --upload ${path}; ${volumeHint}`,
  )
}

function requireSecretFits(secret: SecretPlan): SecretPlan {
  if (secret.value.length <= secretBytesMax) return secret
  throw new JangadaError(
    'JGD_TOO_LARGE',
    `the secret ${secret.name} has more than ${sizeText(secretBytesMax)}`,
    {
      hint: 'mount a larger file as a config',
    },
  )
}

const hasBlob = async ({ node, current }: PrepareOptions, digest: string): Promise<boolean> =>
  current.blobs.includes(digest) || (await node.checkBlob(digest)).exists

async function upload(
  blob: PackedBlob,
  digest: string,
  displayName: string,
  options: PrepareOptions,
): Promise<string> {
  const { node, progress } = options
  if (await hasBlob(options, digest)) return digest
  progress(`Uploading ${displayName} (${sizeText(blob.bytes)})`)
  await node.putBlob(digest, options.withProgress(blob.archive(), blob.bytes))
  return digest
}

/** Resolves with the names that the cluster has given the secrets. Uses as few requests as possible. */
async function storeSecrets(
  project: string,
  secrets: readonly SecretPlan[],
  node: NodeClient,
): Promise<readonly string[]> {
  const names: string[] = []
  while (names.length < secrets.length) {
    let bytes = 0
    const batch = secrets
      .slice(names.length, names.length + projectServicesMax)
      .filter(({ value }) => {
        bytes += value.length
        return bytes <= secretBatchBytesMax
      })
      .map(({ name, value }) => ({ name: storedSecretName(name), value: toBase64(value) }))
    names.push(...(await node.addProjectSecrets(project, { secrets: batch })).names)
  }
  return names
}

/**
 * The earlier builds that may be reused. A privileged service never reuses a build that an unprivileged user has
 * deployed, because that user could have recorded any image as the result of the build.
 */
function reusableBuilds(
  plan: ProjectPlan,
  users: readonly ServicePlan[],
  { current, rebuilds }: PrepareOptions,
): readonly BuildRecord[] {
  if (rebuilds) return []
  const isPrivileged = users.some((each) => isPrivilegedService(plan, each))
  const recorded = current.services.flatMap((each) => each.build ?? [])
  return isPrivileged ? recorded.filter((each) => each.isUnprivileged !== true) : recorded
}

async function build(
  project: string,
  plan: BuildPlan & { readonly architecture?: Architecture },
  reusable: readonly BuildRecord[],
  options: PrepareOptions,
): Promise<BuildRecord> {
  const { node, files, progress } = options
  const { service, context: source, imageName: _imageName, ...settings } = plan
  if (!options.mayBuild) {
    const deployed = options.current.services.find(({ name }) => name === service)?.build
    if (deployed !== undefined && reusable.includes(deployed)) return deployed
    throw usageError(`--no-build: the cluster has no image for ${service}`, 'leave out --no-build')
  }
  const blob = await files.pack(source satisfies BlobSource)
  const context = await blob.digest()
  const { args, labels, target } = settings
  const inputs = toHex(sha1(utf8(JSON.stringify([context, args, labels, target]))))
  const earlier = reusable.find((each) => each.inputs === inputs)
  if (earlier !== undefined && (await hasBlob(options, blobOfImage(earlier.image) ?? '')))
    return earlier
  await upload(blob, context, `the build context of ${service}`, options)
  progress(`Building ${service}`)
  const request = { ...settings, context }
  for await (const line of jsonLines<BuildLine>(await node.buildImage(request))) {
    if ('output' in line) progress(`  ${line.output}`)
    else if ('error' in line)
      throw JangadaError.fromBody({
        ...line.error,
        message: `cannot build ${service}: ${line.error.message}`,
      })
    else {
      const name = `${project}-${service}`
        .toLowerCase()
        .replaceAll(/[^a-z0-9]+/g, '-')
        .replace(/-$/, '')
      return { inputs, image: blobImageName(name, line.architecture, line.digest) }
    }
  }
  throw new JangadaError('JGD_UNREACHABLE', `the connection broke during the build of ${service}`)
}
