/**
 * How a worker (a machine that is not a Raft member) gets the system image that it stores on its own disk, in a boot
 * slot. A worker has no copies of the images, and is not allowed to read their records. It may read one image from
 * other nodes: the image that a boot node would give it after a reboot.
 */
import * as Type from 'typebox'
import { describeError, JangadaError } from '../../base/errors.ts'
import {
  type ImageFile,
  imageIdentityOf,
  type ImageManifest,
  manifestBytesMax,
  matchesImage,
  parseImageManifest,
} from '../../base/machines/image-manifest.ts'
import { hasFile } from '../../core/netboot/boot-files.ts'
import { admissions, bootFiles, machines } from '../../core/records/keyspace.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { ImageCopies } from '../assets/image-copies.ts'
import { onlyBytes, TransferLimit } from '../assets/transfer.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../cluster-state/record-access.ts'
import { checker } from '../replica/wire-schemas.ts'
import type { CallMethods, CallStream } from '../wire/calls.ts'
import { readNextImage, type SlotImages } from './slot-images.ts'

const describeMethod = 'own-image.describe'
const readMethod = 'own-image.read'
const describeTimeoutMs = 5000
const sourcesMax = 16
/** A worker stops trying to read a file after this many consecutive attempts that received no data. */
const failuresMax = 5
const retryMs = 2000
/**
 * This limit is one below a node's total limit on image transfers, so that workers cannot keep boot nodes from copying
 * images.
 */
const transfersMax = 3

const checkDescription = checker(
  Type.Object({
    /** Empty when there is no image that the machine is allowed to read. */
    manifest: Type.String({ maxLength: manifestBytesMax }),
    /** Machines that have all files of the image. */
    sources: Type.Array(Type.String({ pattern: '^[0-9a-f]{32}$' }), { maxItems: sourcesMax }),
  }),
)
const checkRead = checker(
  Type.Object({
    sha256: Type.String({ pattern: '^[0-9a-f]{64}$' }),
    offset: Type.Integer({ minimum: 0 }),
  }),
)

/** The methods that workers call. `copies` is undefined while the node starts. */
export function ownImageMethods(
  store: () => RecordReader,
  copies: () => Pick<ImageCopies, 'read'> | undefined,
): CallMethods {
  const transfers = new TransferLimit(transfersMax)
  async function* read(machine: string, body: unknown): AsyncGenerator<Uint8Array> {
    const { sha256, offset } = checkRead(body)
    const manifest = await readOwnImage(store(), machine)
    if (manifest?.files.some((file) => file.sha256 === sha256) !== true) {
      throw new JangadaError(
        'JGD_FORBIDDEN',
        `the system image of machine ${machine} has no file ${sha256}`,
      )
    }
    const started = copies()
    if (started === undefined)
      throw new JangadaError('JGD_UNREACHABLE', 'this node is still starting')
    yield* started.read({ sha256, offset })
  }
  return {
    calls: new Map([[describeMethod, (_body, { peer }) => describe(store(), peer.machineId)]]),
    streamingCalls: new Map([
      [
        readMethod,
        (body, { peer: { machineId } }) => transfers.send(machineId, () => read(machineId, body)),
      ],
    ]),
  }
}

/** Undefined for a machine that has joined with a token: no boot node has ever given it an image. */
async function readOwnImage(
  store: RecordReader,
  machine: string,
): Promise<ImageManifest | undefined> {
  const admission = await readLocalRecord(store, admissions, machine)
  return admission?.value.by === 'nonce' ? readNextImage(store, machine) : undefined
}

async function describe(
  store: RecordReader,
  machine: string,
): Promise<ReturnType<typeof checkDescription>> {
  const manifest = await readOwnImage(store, machine)
  if (manifest === undefined) return { manifest: '', sources: [] }
  const sources: string[] = []
  for (const { value: node } of await listRecords(store, bootFiles, 'local')) {
    if (sources.length === sourcesMax) break
    if (!manifest.files.every(({ sha256 }) => hasFile(node, sha256))) continue
    const record = await readLocalRecord(store, machines, node.machine)
    if (record?.value.status === 'ready') sources.push(node.machine)
  }
  return { manifest: JSON.stringify(manifest), sources }
}

export interface WorkerImagesOptions {
  readonly connectToMember: () => Promise<CallStream>
  /** Opens a connection for one transfer, so that the file data does not delay heartbeats. */
  readonly connect: (machine: string) => Promise<CallStream>
  readonly clock: Clock
  readonly entropy: Entropy
  readonly signal: AbortSignal
}

/** Streams the image from other nodes directly into the boot slot, without a local copy. */
export function workerImages(options: WorkerImagesOptions): SlotImages {
  const { connectToMember } = options
  const ask = async () => {
    try {
      const calls = await connectToMember()
      const { manifest, sources } = checkDescription(
        await calls.call(describeMethod, {}, describeTimeoutMs),
      )
      return { manifest: manifest === '' ? undefined : parseImageManifest(manifest), sources }
    } catch (error) {
      throw unavailableError(error)
    }
  }
  return {
    nextImage: async () => {
      const { manifest } = await ask()
      return manifest && imageIdentityOf(manifest)
    },
    find: async (image) => {
      const { manifest, sources } = await ask()
      if (
        manifest === undefined ||
        !matchesImage(imageIdentityOf(manifest), image) ||
        sources.length === 0
      )
        return undefined
      return {
        manifest,
        open: async (file) => ({
          size: file.size,
          start: 0,
          end: file.size,
          chunks: readFile(options, sources, file),
          close: async () => undefined,
        }),
      }
    },
  }
}

/**
 * Reads from a random source. A busy machine often loses its connection, so each attempt resumes where the previous
 * attempt stopped.
 */
async function* readFile(
  { connect, clock, entropy, signal }: WorkerImagesOptions,
  sources: readonly string[],
  { sha256, size }: ImageFile,
): AsyncGenerator<Uint8Array> {
  let offset = 0
  let failures = 0
  while (offset < size) {
    let calls: CallStream | undefined
    try {
      calls = await connect(sources[entropy.integer(0, sources.length - 1)] ?? '')
      for await (const bytes of onlyBytes(
        calls.streamingCall(readMethod, { sha256, offset }, signal),
      )) {
        offset += bytes.length
        failures = 0
        yield bytes
      }
      return
    } catch (error) {
      failures += 1
      if (failures === failuresMax || signal.aborted) throw unavailableError(error)
    } finally {
      calls?.close()
    }
    await sleep(clock, retryMs, signal)
  }
}

const unavailableError = (cause: unknown): JangadaError =>
  new JangadaError(
    'JGD_ASSET_MISSING',
    `cannot read the system image from another node: ${describeError(cause)}`,
    { cause },
  )
