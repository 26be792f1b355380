import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { maxOperationsPerTransaction, type Transaction } from '../../../src/core/store/types.ts'
import { commitTogether, groupCommits } from '../../../src/node/cluster-state/batches.ts'
import type { StoreContext } from '../../../src/node/cluster-state/record-access.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { localStore } from '../boot/local-store.ts'

/** Two of these fill a transaction. */
const decisionOf = (name: string) => async () => ({
  value: name,
  compare: [],
  then: Array.from(
    { length: maxOperationsPerTransaction / 2 },
    (_, at) => ({ kind: 'delete', key: `/${name}/${at}` }) as const,
  ),
})

t.test('a failed transaction rejects only the decisions that were not committed', async (t) => {
  const { access } = localStore()
  const transact = async (transaction: Transaction) => {
    if (JSON.stringify(transaction).includes('/e/')) throw new Error('no quorum')
    return access.transact(transaction)
  }
  const commit = groupCommits({ clock: systemClock(), store: { ...access, transact } })
  const refuse = () => Promise.reject(new Error('refused'))
  const all = [decisionOf('a'), refuse, ...['b', 'c', 'd', 'e'].map(decisionOf)]
  t.strictSame(
    await Promise.all(all.map((decide) => commit(decide).catch((error: Error) => error.message))),
    ['a', 'refused', 'b', 'c', 'no quorum', 'no quorum'],
  )
  t.equal(await commit(decisionOf('f')), 'f')
})

t.test(
  'a request that is stored in part does not look like one that may be repeated',
  async (t) => {
    const { access } = localStore()
    const transact = async (transaction: Transaction) => {
      if (JSON.stringify(transaction).includes('/c/'))
        throw new JangadaError('JGD_NO_QUORUM', 'no leader')
      return access.transact(transaction)
    }
    const view = async () => ({ revision: Infinity })
    const context = {
      clock: systemClock(),
      store: { ...access, transact, view },
    } as unknown as StoreContext
    await t.rejects(commitTogether(context, [decisionOf('c')]), { code: 'JGD_NO_QUORUM' })
    await t.rejects(commitTogether(context, ['a', 'b', 'c'].map(decisionOf)), {
      code: 'JGD_OUTCOME_UNKNOWN',
    })
  },
)
