/** The system images of the cluster: the operating systems that machines boot over the network. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import {
  type ImageManifest,
  imageNameFor,
  isImageName,
  isSha256,
} from '../../../base/machines/image-manifest.ts'
import { statusOf } from '../../../base/machines/status.ts'
import { storedBytesOfImage } from '../../../core/netboot/boot-files.ts'
import { bootFiles, machines, profiles, systemImages } from '../../../core/records/keyspace.ts'
import type { BootFilesRecord } from '../../../core/records/schemas/boot.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { StoredImage } from '../../assets/assets.ts'
import { readImageRecord } from '../../assets/image-record.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { commitAndAwaitApplied, readRecord, unchanged } from '../../cluster-state/record-access.ts'
import { type ImageNodeRow, type ImageRow, imageRowSchema } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Route, route, asByteStream } from '../route.ts'
import { imagesResponseSchema, removedSchema } from '../operation-response-schemas.ts'

const importQuery = Type.Object({
  sha256: Type.String({ description: 'The SHA-256 of the body, in lower-case hex.' }),
  name: Type.Optional(
    Type.String({ maxLength: 64, description: "Overrides the name in the image's manifest." }),
  ),
})

export const imageRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/images',
    access: 'read',
    schema: {
      operationId: 'listImages',
      summary: 'Lists the system images, and the machines that have them',
      responses: { 200: imagesResponseSchema },
    },
    handler: async () => ({ images: await listImages(context) }),
  }),
  route({
    method: 'POST',
    url: '/v1/images',
    access: 'admin',
    isNeverForwarded: true,
    bodyFormat: 'bytes',
    schema: {
      operationId: 'importImage',
      summary: 'Imports a system image',
      querystring: importQuery,
      responses: { 201: imageRowSchema },
    },
    handler: async ({ query: { sha256, name }, body }, reply) => {
      if (!isSha256(sha256)) {
        throw badRequest('sha256= must have 64 lower-case hex digits', 'sha256sum FILE prints them')
      }
      if (name !== undefined && !isImageName(name)) {
        throw badRequest(
          `"${name}" cannot be the name of an image`,
          'use lower-case letters, digits, dots and hyphens',
        )
      }
      const archive = asByteStream(body)
      if (archive === undefined) {
        throw badRequest('the body must be the archive, as application/octet-stream')
      }
      if (context.importImage === undefined) {
        throw new JangadaError('JGD_NOT_FOUND', 'this node stores no images')
      }
      reply.code(201)
      return imageRow(await context.importImage(archive, sha256, name), [])
    },
  }),
  route({
    method: 'DELETE',
    url: '/v1/images/:name',
    access: 'admin',
    schema: {
      operationId: 'deleteImage',
      summary: 'Deletes a system image on all machines',
      responses: { 200: removedSchema },
    },
    handler: ({ params: { name } }) => deleteImage(context, name),
  }),
]

async function listImages({ store }: ApiContext): Promise<ImageRow[]> {
  const images = await listRecords(store, systemImages, 'local')
  const nodes = await listRecords(store, bootFiles, 'local')
  const machinesById = new Map(
    (await listRecords(store, machines, 'local')).map(({ value }) => [value.id, value]),
  )
  return images.flatMap(({ value }) => {
    const image = readImageRecord(value)
    if (image === undefined) return []
    const rows = nodes.flatMap((node) => nodeRow(image.manifest, node.value, machinesById) ?? [])
    return [
      imageRow(
        image,
        rows.toSorted((a, b) => (a.name < b.name ? -1 : 1)),
      ),
    ]
  })
}

/** Returns undefined for a machine that neither serves network boot nor stores any part of the image. */
function nodeRow(
  manifest: ImageManifest,
  node: BootFilesRecord,
  machinesById: ReadonlyMap<string, MachineRecord>,
): ImageNodeRow | undefined {
  const machine = machinesById.get(node.machine)
  const bytes = storedBytesOfImage(manifest, node)
  if (machine === undefined || (bytes === 0 && node.binary === undefined)) return undefined
  return { id: machine.id, name: machine.name, status: statusOf(machine), bytes }
}

const deleteImage = ({ store }: ApiContext, name: string): Promise<{ name: string }> =>
  commitAndAwaitApplied(store, async () => {
    const stored = isImageName(name) ? await readRecord(store, systemImages, name) : undefined
    if (stored === undefined) {
      throw new JangadaError('JGD_NOT_FOUND', `there is no image ${name}`, {
        hint: 'jangada boot image ls',
      })
    }
    const present = (await listRecords(store, machines, 'local')).filter(
      ({ value }) => value.status !== 'left',
    )
    const inCluster = [...new Set(present.map(({ value }) => value.architecture))]
    const profilesWithImage = (await listRecords(store, profiles, 'local')).filter(
      ({ value: { image = 'none' } }) =>
        image === name || inCluster.some((each) => imageNameFor(image, each) === name),
    )
    if (profilesWithImage.length > 0) {
      const names = profilesWithImage.map(({ value }) => value.name).join(', ')
      throw new JangadaError('JGD_CONFLICT', `the image ${name} is used by the profile ${names}`, {
        hint: `first choose another one: jangada boot profile set ${profilesWithImage[0]?.value.name} image=NAME`,
      })
    }
    const { key } = stored
    return { value: { name }, compare: [unchanged(key, stored)], then: [{ kind: 'delete', key }] }
  })

export const imageRow = (
  { sha256, manifest }: StoredImage,
  nodes: readonly ImageNodeRow[],
): ImageRow => ({
  name: manifest.name,
  version: manifest.version,
  kernel: manifest.kernel,
  architecture: manifest.architecture,
  sha256,
  bytes: manifest.files.reduce((sum, { size }) => sum + size, 0),
  nodes,
})
