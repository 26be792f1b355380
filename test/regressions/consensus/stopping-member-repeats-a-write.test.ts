import t from 'tap'
import { index, term } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import { shuttingDownError } from '../../../src/node/replica/errors.ts'
import { Proposals } from '../../../src/node/replica/member/proposals.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'

/**
 * When a leader stopped, it reported every pending write as failed. Workers then sent these
 * writes to the next leader. Writes that were already in the log were applied twice.
 */
t.test(
  'when a member stops, a write that is already in its log has an unknown outcome',
  async (t) => {
    const random = new SeededRandom(1)
    const proposals = new Proposals(
      new SimulatedClock(new SimulatedTime(random.fork()), random.fork()),
      () => undefined,
    )
    const inLog = proposals.open()
    proposals.onAppended(inLog.id, index(7), term(2))
    const notInLog = proposals.open()
    proposals.queue({ proposalId: notInLog.id, data: new Uint8Array(1) })
    const rejections = Promise.all([
      t.rejects(
        inLog.committed,
        { code: 'JGD_OUTCOME_UNKNOWN' },
        'the other members may commit it',
      ),
      t.rejects(
        notInLog.committed,
        { code: 'JGD_SHUTTING_DOWN' },
        'a write that is in no log fails',
      ),
    ])
    proposals.failAll(shuttingDownError())
    await rejections
  },
)
