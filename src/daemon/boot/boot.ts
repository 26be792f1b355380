/** Gives network boot this machine's sockets and files, and imports images while no node runs. */
import { JangadaError } from '../../base/errors.ts'
import type { ImageRow } from '../../node/api/response-schemas.ts'
import { imageRow } from '../../node/api/machines/images.ts'
import { Assets } from '../../node/assets/assets.ts'
import { readIdentity } from '../../node/enrol/identity-files.ts'
import { arpProbe } from '../../platform/network/address-probe.ts'
import { readTarZstd } from '../../platform/files/archive.ts'
import { systemClock } from '../../platform/clock.ts'
import { udpDatagrams } from '../../platform/sockets/datagrams.ts'
import { newSha256 } from '../../platform/crypto/digest.ts'
import { directoryDisk } from '../../platform/files/disk.ts'
import type { Disk } from '../../ports/files/disk.ts'
import { ownBinary, type OwnBinaryOptions } from './binary.ts'
import { readBootLoaders, readScriptTemplates } from './files.ts'
import type { BootResources } from '../../node/boot/boot-service.ts'

export async function loadBootResources(options: OwnBinaryOptions): Promise<BootResources> {
  const { stateDirectory } = options
  return {
    datagrams: udpDatagrams(stateDirectory),
    probe: arpProbe(stateDirectory),
    binary: await ownBinary(options),
    loaders: await readBootLoaders(),
    templates: readScriptTemplates(),
  }
}

/**
 * Imports an image while the machine's node is not running; the node finds the image when it starts.
 * Rejects with JGD_NOT_INITIALIZED when the directory belongs to no cluster, and with the errors of
 * `Assets.importImage`.
 */
export async function importIntoStateDirectory(
  stateDirectory: string,
  archive: AsyncIterable<Uint8Array>,
  sha256: string,
  name?: string,
): Promise<ImageRow> {
  const disk = directoryDisk(stateDirectory)
  if ((await readIdentity(disk)) === undefined) {
    throw new JangadaError(
      'JGD_NOT_INITIALIZED',
      `${stateDirectory} does not belong to a cluster yet`,
      {
        hint: 'run "jangada init" or "jangada join" first',
      },
    )
  }
  const assets = await openAssets(disk)
  return imageRow(await assets.importImage(archive, sha256, { name }), [])
}

const openAssets = (disk: Disk): Promise<Assets> =>
  Assets.open({ disk, newSha256, unpack: readTarZstd, wallMs: () => systemClock().wallMs() })
