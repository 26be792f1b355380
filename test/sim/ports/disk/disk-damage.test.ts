/**
 * A log with a damaged sector either returns all its entries or is refused. It never returns a subset.
 */
import t from 'tap'
import { isJangadaError } from '../../../../src/base/errors.ts'
import { SeededRandom } from '../../../support/random.ts'
import {
  entries,
  newHardState,
  indexesOf,
  newDisk,
  open,
  smallSegments,
} from '../../../node/wal/fixture.ts'
import { Wal } from '../../../../src/node/wal/wal.ts'
import { identity } from '../../../node/wal/fixture.ts'
import { chooseDamage } from './disk-damage.ts'
import type { SimulatedDisk } from './disk.ts'

const entryCount = 40

async function diskWithLog(): Promise<SimulatedDisk> {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
  for (let at = 1; at <= entryCount; at += 1) {
    await wal.append({ entries: entries(at, at, 1, 300), hardState: newHardState(1, 7, at - 1) })
  }
  await wal.close()
  disk.losePower()
  return disk
}

t.test('without damage the log returns all its entries', async (t) => {
  const { restored } = await open((await diskWithLog()).mount(), smallSegments())
  t.equal(indexesOf(restored.entries).at(-1), entryCount)
})

for (const kind of ['corrupted', 'misdirected'] as const) {
  t.test(`a log with a ${kind} sector is refused, or returns all its entries`, async (t) => {
    let refusedLogs = 0
    for (let seed = 1; seed <= 40; seed += 1) {
      const disk = await diskWithLog()
      const damage = chooseDamage(disk, new SeededRandom(seed), kind)
      t.ok(damage !== undefined, 'there is something to damage')
      damage?.apply()
      try {
        const { restored } = await open(disk.mount(), smallSegments())
        const all = indexesOf(restored.entries)
        t.equal(all.at(-1), entryCount, `seed ${seed}: ${damage?.path} at ${damage?.offset}`)
      } catch (error) {
        if (!isJangadaError(error, 'JGD_WAL_DAMAGED')) throw error
        refusedLogs += 1
      }
    }
    t.ok(refusedLogs > 20, `${refusedLogs} of 40 logs were refused`)
  })
}

t.test('an empty disk has nothing to damage', async (t) => {
  t.equal(chooseDamage(newDisk(), new SeededRandom(1), 'corrupted'), undefined)
})
