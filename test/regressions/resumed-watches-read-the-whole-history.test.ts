/**
 * When the leader of 300 machines lost power, a thousand watches resumed on the other voters, and each read the whole
 * history. That blocked the new leader until it was deposed.
 */
import t from 'tap'
import { revision } from '../../src/base/ids.ts'
import { defaultHistoryLimits, Versions } from '../../src/core/store/versions.ts'

t.test('a read of the history begins at the first change of its range', async (t) => {
  const versions = new Versions(defaultHistoryLimits)
  for (let at = 1; at <= 20_000; at += 1) {
    if (at === 15_000) versions.delete('quiet/a')
    else
      versions.put(at === 1 || at === 9000 ? 'quiet/a' : `busy/${at}`, new Uint8Array(1), undefined)
    versions.commit()
  }
  const firstOf = (from: number, key: string, end?: string) => {
    const found = versions.read(revision(from), key, end)
    return found.kind === 'history' && (found.batches[0]?.revision ?? found.next)
  }
  t.same(
    [2, 9000, 9001, 15_001].map((from) => firstOf(from, 'quiet/', 'quiet0')),
    [9000, 9000, 15_000, 20_001],
  )
  t.equal(firstOf(2, 'quiet/a'), 9000)
  t.equal(firstOf(9500, 'busy/', 'busy0'), 9500, 'a large range misses nothing')
})
