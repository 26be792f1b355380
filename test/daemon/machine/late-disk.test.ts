import t from 'tap'
import { joinUnlessDiskAppears } from '../../../src/daemon/machine/late-disk.ts'
import type { Clock } from '../../../src/ports/clock.ts'

/** A clock whose timers fire immediately. */
const fastForwardClock: Clock = {
  monotonicMs: () => 0,
  wallMs: () => 0,
  after: (_delayMs, fire) => {
    const timer = setImmediate(fire)
    return { cancel: () => clearImmediate(timer) }
  },
  atEndOfLoopTurn: (callback) => void setImmediate(callback),
}
const { signal } = new AbortController()

/** A join attempt that ends only when it is cancelled, because without a quorum nobody can admit the machine. */
const waitForEver = (joinSignal: AbortSignal): Promise<string> =>
  new Promise((_resolve, reject) => {
    joinSignal.addEventListener('abort', () => reject(new Error('cancelled')), { once: true })
  })

t.test(
  'a voter whose disk appears late stops trying to join, since the quorum needs its vote',
  async (t) => {
    let searches = 0
    const search = async (): Promise<boolean> => ++searches === 3
    t.equal(await joinUnlessDiskAppears(waitForEver, search, fastForwardClock, signal), undefined)
    t.equal(searches, 3)
  },
)

t.test('the search for a disk stops once the machine joins or is refused', async (t) => {
  let isSearching = false
  let begin = (): void => undefined
  const begun = new Promise<void>((resolve) => {
    begin = resolve
  })
  const search = async (): Promise<boolean> => {
    isSearching = true
    begin()
    await new Promise((resolve) => setImmediate(resolve))
    isSearching = false
    return false
  }
  const joinMeanwhile = async (): Promise<string> => {
    await begun
    return 'joined'
  }
  t.equal(await joinUnlessDiskAppears(joinMeanwhile, search, fastForwardClock, signal), 'joined')
  t.equal(isSearching, false, 'the disk is not mounted while the node writes its new identity')
  const refuse = async (): Promise<string> => {
    throw new Error('refused')
  }
  await t.rejects(joinUnlessDiskAppears(refuse, search, fastForwardClock, signal), /refused/)
})
