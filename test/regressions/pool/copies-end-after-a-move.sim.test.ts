/** The bug: the old owner's snapshot had flags of `chattr`, so the new owner's changes did not fit it, in every round. */
import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import {
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
} from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(300_000)

const cluster = await startVolumeCluster()
const { sent } = (await startWriter(cluster, 'VolumeCopyInterval=1s')).engine.volumeTools
const standby = (await untilCopied(cluster))[0]!.engine.volumeTools

async function nextRounds(count: number) {
  const from = sent.length
  await until(cluster, 'the rounds begin', () => sent.length >= from + count)
  return sent.slice(from)
}

const fullCopiesIn = async (count: number): Promise<number> =>
  (await nextRounds(count)).filter(({ isIncremental }) => !isIncremental).length

await t.test('a full pool and a broken connection cause no full copy', async (t) => {
  for (const code of ['JGD_VOLUME_NO_SPACE', 'JGD_OUTCOME_UNKNOWN'] as const) {
    standby.changesError = new JangadaError(code, 'the round has failed')
    t.equal(await fullCopiesIn(5), 0)
  }
})

await t.test('after three rounds that do not fit, the copy begins anew', async (t) => {
  standby.changesError = new JangadaError('JGD_COMMAND_FAILED', 'failed to clone extents')
  t.equal(await fullCopiesIn(2), 0)
  t.equal(await fullCopiesIn(6), 1)
  t.equal(standby.changesError, undefined)
})

await t.test('a standby with an older btrfs gets streams that it can read', async (t) => {
  t.equal(sent.at(-1)?.version, 2)
  standby.streamVersion = 1
  t.equal((await nextRounds(2)).at(-1)?.version, 1)
})
