/** Names, messages and output from other machines cannot manipulate an operator's terminal. */
import t from 'tap'
import { fixedLogs, linesOf } from '../../support/fixed-logs.ts'
import { admissions, events } from '../../../src/core/records/keyspace.ts'
import { eventRecord } from '../../../src/core/records/schemas/event.ts'
import { isEnrolRequest } from '../../../src/node/enrol/messages.ts'
import { ids, unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster, simulateAgents } from './fixture.ts'

const escape = '\u001b'
/** A colour, a line break, a C1 control sequence, and a mark that reverses the text after it. */
const hostile = `web${escape}[31m\nn9  10.0.0.9\u009b2J\u202e`
/** Control characters except newlines, and marks that change the direction of text. */
const controls = /[^\P{Cc}\n]|[\u202a-\u202e]/u

t.test('a hostile machine name cannot add rows to the list of pending machines', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const key = 'a'.repeat(64)
  node.store.put(
    admissions.put(
      {
        v: 1,
        machineId: ids.n1,
        state: 'pending',
        keyHash: key,
        publicKey: '',
        name: hostile,
        macs: [],
        uuid: '',
        address: '10.0.0.3',
        by: 'nonce',
        tokenId: '',
        roleCeiling: 'worker',
        sticky: false,
        requestedMs: 1,
        decidedMs: 0,
      },
      ids.n1,
    ),
  )
  const { out } = await jangada('machines --pending --no-legend')
  t.equal(out.split('\n').length, 2, 'the output is a single row')
  t.notMatch(out, controls)
  t.match(out, String.raw`web\u001b[31m\u000an9  10.0.0.9\u009b2J\u202e`)
})

t.test('events, errors and JSON contain no control characters', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const event = eventRecord(1, { kind: 'x', severity: 'info', message: hostile })
  node.store.put(events.put(event, '1-a'))
  for (const line of ['events', 'status', 'events --json']) {
    const { out } = await jangada(line)
    t.match(out, String.raw`\u009b2J`, line)
    t.notMatch(out, controls, line)
  }
  const json = JSON.parse((await jangada('events --json')).out) as { events: { message: string }[] }
  t.equal(json.events.at(-1)?.message, hostile, 'programs get the original text')
  const { err } = await jangada(['kv', 'get', hostile])
  t.match(err, /JGD_NOT_FOUND/)
  t.notMatch(err, controls)
})

t.test('unit output on a terminal keeps colours, but no other control characters', async (t) => {
  const texts = [`a${escape}[32mgreen${escape}[0m\r`, `b\rc\t${escape}]0;title\u0007`]
  const logs = fixedLogs({ past: () => linesOf(texts) })
  const { node, files, jangada } = await makeTestCluster(t, { logs })
  simulateAgents(t, node)
  files.set('web.service', unitFile())
  t.equal((await jangada('start web.service')).code, 0)
  const piped = await jangada('logs web')
  t.equal(piped.out, `${texts.join('\n')}\n`, 'a pipe gets the output unchanged')
  const shown = await jangada('logs web', { isOutputTty: true })
  const second = String.raw`b\u000dc` + '\t' + String.raw`\u001b]0;title\u0007`
  t.equal(shown.out, `a${escape}[32mgreen${escape}[0m\r\n${second}\n`)
})

t.test('a unit file is printed unchanged to a pipe, and escaped on a terminal', async (t) => {
  const { files, jangada } = await makeTestCluster(t)
  const file = `${unitFile()}\n# ${escape}[2J\n`
  files.set('web.service', file)
  t.equal((await jangada('submit web.service')).code, 0)
  t.equal((await jangada('cat web')).out, file)
  t.match((await jangada('cat web', { isOutputTty: true })).out, String.raw`# \u001b[2J`)
})

t.test('names and labels with control characters are refused', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const facts = { name: 'n3', uuid: '', macs: ['02:00:00:00:00:03'], address: '10.0.0.3' }
  const proof = { kind: 'nonce', nonce: 'N1.x' }
  t.ok(isEnrolRequest({ proof, csrPem: '', facts }))
  for (const field of ['name', 'uuid', 'address']) {
    const changed = { ...facts, [field]: hostile }
    t.notOk(isEnrolRequest({ proof, csrPem: '', facts: changed }), field)
    const { status } = await node.ask('POST', '/v1/enrol', { proof, csrPem: '', facts: changed })
    t.equal(status, 400, field)
  }
  const label = await jangada(['machine', 'label', 'n1', `disk=${hostile}`])
  t.match(label, { code: 2, err: /a label must not contain control characters/ })
  const credentials = { username: hostile, password: 'x' }
  t.match(await node.ask('PUT', '/v1/registries/r.example', credentials), {
    status: 400,
    value: { error: { message: /username must not contain control characters/ } },
  })
})
