import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { BlobFiles } from '../../../src/node/blobs/blob-files.ts'
import { newSha256 } from '../../../src/platform/crypto/digest.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'

const mebibyte = 2 ** 20

t.test('many concurrent small uploads leave enough free space for the Raft log', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1), { capacityBytes: 260 * mebibyte })
  const files = new BlobFiles(disk.mount(), 'blobs', newSha256)
  async function* upload(byte: number): AsyncGenerator<Uint8Array> {
    for (let n = 0; n < 4; n += 1) yield new Uint8Array(mebibyte).fill(byte)
  }
  const results = await Promise.allSettled([1, 2, 3, 4, 5, 6].map((n) => files.receive(upload(n))))
  t.match(
    results.find(({ status }) => status === 'rejected'),
    { reason: { code: 'JGD_DISK_FULL' } },
  )
  t.ok(disk.usedBytes <= 12 * mebibyte)
  t.same(disk.names('blobs/incoming'), [])
})
