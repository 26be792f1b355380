/** `jangada kv`, as a user or a script runs it. */
import t from 'tap'
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import { quotaAlarm } from '../../../src/core/records/keyspace.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import type { ClientResponse } from '../../../src/ports/network/http-client.ts'
import { makeTestCluster, pipedTerminal } from './fixture.ts'

t.test('a value is written, listed, printed byte for byte, and deleted', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.match(await jangada(['kv', 'put', 'app/db', 'two words']), { code: 0, out: /^revision \d+\n$/ })
  t.same(await jangada('kv get app/db'), { code: 0, out: 'two words', err: '' })
  t.same((await jangada('kv get app/db', { isOutputTty: true })).out, 'two words\n')
  await jangada('kv put app/raw //79 --base64')
  const bytes: Uint8Array[] = []
  const stdoutBytes = async (chunk: Uint8Array): Promise<void> => {
    bytes.push(chunk)
  }
  await jangada('kv get app/raw', { stdoutBytes })
  t.same(bytes, [Uint8Array.of(255, 254, 253)])
  t.same((await jangada('kv ls app/ --fields=key,version,value')).out.split('\n'), [
    'KEY      VERSION  VALUE',
    'app/db   1        two words',
    'app/raw  1        base64://79',
    '',
  ])
  t.same((await jangada('kv ls --fields=key --no-legend')).out, 'app/db\napp/raw\n')
  t.match(JSON.parse((await jangada('kv get app/db --json')).out), { item: { value: 'two words' } })
  t.same((await jangada('kv del --prefix app/')).out, '2 deleted\n')
  t.match(await jangada('kv get app/db'), {
    code: 1,
    err: /the key app\/db does not exist \(JGD_NOT_FOUND\)/,
  })
  t.match(await jangada('kv del app/db'), { code: 0, out: '0 deleted\n' })
})

t.test('values that look like options or like "help" must follow --', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const help = await jangada('kv put mode help')
  t.match(help, { code: 2, out: /^jangada kv set/ }, 'a script sees that nothing was written')
  t.match(await jangada('kv put mode -- help'), { code: 0 })
  t.equal((await jangada('kv get mode')).out, 'help')
  t.match(await jangada('kv cas mode --expect help -- --off'), { code: 0 })
  t.equal((await jangada('kv get mode')).out, '--off')
  t.match(await jangada('kv put - -'), { code: 0 })
  t.equal((await jangada('kv get -')).out, '-', 'a lone dash is a word like any other')
  t.match(await jangada('kv put mode on -- off'), { code: 2, err: /unknown argument: off/ })
})

t.test('a list of many keys is complete, and comes from one revision', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const value = utf8('v')
  for (let batch = 0; batch < 5; batch += 1) {
    node.store.put(
      ...Array.from({ length: 450 }, (_, n) => {
        const key = `many/${String(batch * 450 + n).padStart(5, '0')}`
        return { kind: 'put', key, value } as const
      }),
    )
  }
  // The first page ends at this key.
  node.store.put({ kind: 'put', key: 'many/00998'.padEnd(4096, '\xff'), value })
  const lines = (await jangada('kv ls many/ --fields=key --no-legend')).out.trim().split('\n')
  t.equal(lines.length, 2251)
  t.equal(new Set(lines).size, 2251)
  t.equal(
    (await jangada('kv ls many/ --no-legend --limit 1001')).out.trim().split('\n').length,
    1001,
  )
})

t.test('a file with any content can be a value', async (t) => {
  const { jangada } = await makeTestCluster(t)
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield Uint8Array.of(0, 255)
    yield utf8('text')
  }
  const openFile = async () => ({ bytes: 6, chunks: chunks() })
  t.match(await jangada('kv put logo --file logo.png', { openFile }), { code: 0 })
  t.match(JSON.parse((await jangada('kv get logo --json')).out).item, { value: 'AP90ZXh0' })
  t.match(await jangada('kv put logo'), { code: 2, err: /give either a value or --file/ })
})

t.test('cas writes only if the value is as expected, and otherwise prints the value', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.match(await jangada('kv cas lock n1 --absent'), { code: 0, out: /revision/ })
  t.match(await jangada('kv cas lock n2 --absent'), { code: 1, err: /lock is n1 \(revision \d+\)/ })
  t.match(await jangada('kv cas lock n2 --expect n1'), { code: 0 })
  t.match(await jangada('kv cas lock --delete --expect n1'), { code: 1, err: /lock is n2/ })
  t.match(await jangada('kv cas lock --delete --expect n2'), { code: 0 })
  t.match(await jangada('kv cas lock n3 --revision 1'), { code: 1, err: /lock does not exist/ })
  t.match(await jangada('kv cas lock n3'), {
    code: 2,
    err: /--expect VALUE, --absent or --revision/,
  })
  t.match(await jangada('kv cas lock --absent'), {
    code: 2,
    err: /give either a value or --delete/,
  })
})

t.test('a transaction is read from a file', async (t) => {
  const { files, jangada } = await makeTestCluster(t)
  files.set(
    'move.json',
    JSON.stringify({
      compare: [{ key: 'a', target: 'value', to: null }],
      then: [{ op: 'put', key: 'a', value: '1' }],
      else: [
        { op: 'get', key: 'a' },
        { op: 'delete', prefix: 'tmp/' },
      ],
    }),
  )
  t.match(await jangada('kv txn move.json'), {
    code: 0,
    out: /all comparisons are true; revision \d+\nput\n/,
  })
  t.match(await jangada('kv txn move.json'), {
    code: 1,
    out: /a comparison is false; revision \d+\na = 1\ndeleted 0\n/,
  })
  const terminal = pipedTerminal(
    `{"then": [{"op": "put", "key": "b", "value": "${'1'.repeat(10_000)}"}]}`,
  )
  t.match(
    await jangada('kv txn -', { terminal }),
    { code: 0 },
    'it is also read from standard input',
  )
  files.set('bad.json', '{')
  t.match(await jangada('kv txn bad.json'), { code: 2, err: /bad\.json is not valid JSON/ })
  files.set('null.json', 'null')
  t.match(await jangada('kv txn null.json'), { code: 2, err: /does not contain a JSON object/ })
  t.match(await jangada('kv txn nothing.json'), { code: 2, err: /nothing\.json does not exist/ })
})

t.test('reserved keys and unknown commands are refused with a remedy', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.match(await jangada('kv put /jangada/units/a.service x'), {
    code: 1,
    err: /JGD_KEY_RESERVED\)\nnext: use a key of any other name/,
  })
  t.match(await jangada('kv gat a b'), {
    code: 2,
    err: /unknown command.*\nnext: jangada kv --help/,
  })
  t.match(await jangada('kv'), { code: 2, err: /"kv" needs a subcommand/ })
})

t.test('a local read shows the age of its data', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  await jangada('kv put a 1')
  node.store.leadership = { ...node.store.leadership, hasQuorum: false, staleForMs: 1500 }
  t.match(await jangada('kv get a'), { code: 1, err: /JGD_NO_QUORUM/ })
  t.match(await jangada('kv get a --local'), { code: 0, out: '1', err: /1500 ms ago/ })
})

t.test('leases are granted, listed, kept alive and revoked', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const id = (await jangada('kv lease grant 30s')).out.trim()
  t.match(id, /^[0-9a-f]{24}$/)
  await jangada(`kv put a 1 --lease ${id}`)
  t.match((await jangada('kv lease ls --no-legend')).out, `${id}  30s  1`)
  t.match(await jangada(`kv lease keepalive ${id}`), { code: 0, out: `lease ${id} renewed\n` })
  const stop = new AbortController()
  let renewals = 0
  const sleep = async (): Promise<void> => {
    renewals += 1
    if (renewals === 3) stop.abort()
  }
  const kept = await jangada(`kv lease keepalive ${id} --every 10s`, { sleep, signal: stop.signal })
  t.equal(kept.out, `lease ${id} renewed\n`.repeat(3))
  t.match(await jangada(`kv lease revoke ${id}`), { code: 0, out: /revoked and its keys deleted/ })
  t.match(await jangada('kv get a'), { code: 1 })
  t.match(await jangada(`kv lease keepalive ${id}`), { code: 1, err: /JGD_LEASE_UNKNOWN/ })
  t.match(await jangada('kv lease grant soon'), { code: 2, err: /"soon" is not a duration/ })
  t.match(await jangada('kv lease renew x'), { code: 2, err: /unknown arguments: renew, x/ })
  t.match(await jangada('kv lease grant'), { code: 2, err: /not enough arguments/ })
})

t.test('a watch prints changes until Ctrl-C, and continues after a lost connection', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const r = node.store.store.revision
  const stop = new AbortController()
  const lines: string[] = []
  const untilLines = (count: number): Promise<void> =>
    new Promise((resolve) => {
      onLine = () => {
        if (lines.length >= count) resolve()
      }
      onLine()
    })
  let onLine: () => void = () => undefined
  let connections = 0
  const watching = jangada(`kv watch --prefix app/ --revision ${r + 1}`, {
    signal: stop.signal,
    stdout: (text) => {
      lines.push(...text.trimEnd().split('\n'))
      onLine()
    },
    // Each request opens its own connection, so counting requests counts connections.
    openNode: (target) => ({
      request: async (request) => {
        connections += 1
        const response = await openHttpClient(target).request(request)
        return connections > 1 ? response : cutAfterFirstChange(response)
      },
    }),
  })
  await jangada('kv put app/a 1')
  await untilLines(1)
  await jangada('kv put app/b two\nlines'.split(' '))
  await jangada('kv put other 3')
  await jangada('kv del app/a')
  await untilLines(3)
  stop.abort()
  t.match(await watching, { code: 0, err: 'jangada: the node does not answer; retrying\n' })
  t.same(lines, [
    `${r + 1} put app/a 1`,
    `${r + 2} put app/b "two\\nlines"`,
    `${r + 4} delete app/a`,
  ])
  t.equal(connections, 2)
})

/** Breaks the connection, as when the node is killed during a watch. */
const cutAfterFirstChange = (response: ClientResponse): ClientResponse => {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of response.chunks) {
      yield chunk
      if (fromUtf8(chunk).includes('event: change')) break
    }
    throw new JangadaError('JGD_UNREACHABLE', 'the connection broke')
  }
  return { ...response, chunks: chunks() }
}

t.test('a watch that cannot start shows the reason', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  await jangada('kv put a 1')
  node.store.apply({ kind: 'compact', revision: node.store.store.revision })
  t.match(await jangada('kv watch a --revision 1'), { code: 1, err: /JGD_COMPACTED/ })
  t.match(await jangada('kv watch a --revision 9999'), { code: 1, err: /JGD_FUTURE_REVISION/ })
  const request = (): Promise<never> =>
    Promise.reject(new JangadaError('JGD_UNREACHABLE', 'nothing listens there'))
  const atWrongAddress = await jangada('kv watch a --revision 1', { openNode: () => ({ request }) })
  t.match(atWrongAddress, { code: 1, err: /JGD_UNREACHABLE/ })
})

t.test('the quota is shown and set, and status reports a full store', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  t.match(
    (await jangada('kv quota')).out,
    /quota +1\.0 GiB\n.*reserved for the system +64\.0 MiB\nfull +no\n/,
  )
  t.match((await jangada('kv quota 8MiB')).out, /quota +8\.0 MiB/)
  t.match((await jangada('status')).out, /store +\d+\.\d KiB of 7\.0 MiB\n/)
  t.match(await jangada('kv quota much'), { code: 2, err: /"much" is not a size such as 512MiB/ })
  const sizes = { usedBytes: 1, quotaBytes: 2, reserveBytes: 1 }
  const nowMs = Date.now()
  node.store.put(quotaAlarm.put({ v: 1, sinceMs: nowMs - 5000, ...sizes }, 'alarm'))
  t.match((await jangada('kv quota', { wallMs: () => nowMs })).out, /full +since 5s ago/)
  const { out } = await jangada('status')
  t.match(out, /of 7\.0 MiB, FULL\n/)
  t.match(out, /problems:\n  the store is full or almost full/)
})
