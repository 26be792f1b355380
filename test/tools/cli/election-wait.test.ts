import t, { type Test } from 'tap'
import { makeTestCluster, testEnvironment } from './fixture.ts'
import { type ErrorCode, JangadaError } from '../../../src/base/errors.ts'
import { despiteElection } from '../../../src/tools/cli/election-wait.ts'

/** Runs a command in a cluster that has a leader again after `seconds`. */
async function duringElection(t: Test, line: string, seconds: number) {
  const { jangada, node, files } = await makeTestCluster(t)
  files.set('./web.service', '[Container]\nImage=nginx\n')
  let nowMs = 0
  const sleep = async (ms: number): Promise<void> => {
    nowMs += ms
    node.store.leadership = { ...node.store.leadership, hasQuorum: nowMs >= seconds * 1000 }
  }
  await sleep(0)
  const result = await jangada(line, { sleep, monotonicMs: () => nowMs })
  return { ...result, seconds: nowMs / 1000 }
}

t.test('a command waits for the next leader, and says so once', async (t) => {
  t.match(await duringElection(t, 'kv put a b', 4), {
    code: 0,
    err: /^warning: .*no leader.*Still waiting\n$/,
  })
  t.has(await duringElection(t, 'kv put a b --json', 4), { code: 0, err: '' })
})

t.test('a command waits until its timeout', async (t) => {
  t.has(await duringElection(t, 'kv get a', 99), { code: 1, seconds: 10 })
  const start = 'start ./web.service --no-block --timeout 20'
  t.has(await duringElection(t, start, 15), { code: 0 })
  t.has(await duringElection(t, 'start ./web.service --no-block', 99), { code: 1, seconds: 20 })
  t.match(await duringElection(t, start, 99), { code: 1, seconds: 20, err: /\(JGD_NO_QUORUM\)/ })
})

t.test('a request that must not run twice is not repeated', async (t) => {
  t.has(await duringElection(t, 'token add', 1), { code: 1, seconds: 0 })
})

t.test(
  'a backup and its list outlast an election, but an unknown outcome is not repeated',
  async (t) => {
    const environment = { ...testEnvironment('', new Map()), stderr: () => undefined }
    const send = (path: string, code: ErrorCode) => {
      const errors = [new JangadaError(code, 'no leader')]
      const wait = { environment, timeoutMs: 0, isQuiet: true, shared: {} }
      return despiteElection(wait, { method: 'POST', path }, async () => {
        const error = errors.pop()
        if (error !== undefined) throw error
      })
    }
    await t.resolves(send('/v1/backup/list', 'JGD_NO_QUORUM'))
    await t.resolves(send('/v1/backup/task', 'JGD_NO_QUORUM'))
    await t.rejects(send('/v1/backup/task', 'JGD_OUTCOME_UNKNOWN'))
  },
)
