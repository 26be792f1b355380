/** The revisions of templates and single units, and who may roll them back. */
import t from 'tap'
import { JangadaError } from '../../../../../src/base/errors.ts'
import { term } from '../../../../../src/base/ids.ts'
import { unitRevisions, units, unitUpdates } from '../../../../../src/core/records/keyspace.ts'
import { decideNextStep } from '../../../../../src/node/api/units/revisions/automatic-rollback.ts'
import { rollBackInstances } from '../../../../../src/node/api/units/revisions/instance-rollbacks.ts'
import { readEvents } from '../../../../../src/node/cluster-state/events.ts'
import { listRecords } from '../../../../../src/node/cluster-state/follow.ts'
import { readRecord } from '../../../../../src/node/cluster-state/record-access.ts'
import type { ControllerContext } from '../../../../../src/node/leader/context.ts'
import {
  type AskOptions,
  ids,
  machine,
  makeNode,
  placement,
  putUnitState,
  type TestResponse,
  unitFile,
} from '../../fixture.ts'
import { newTokenOptions } from '../../jobs/fixture.ts'

const version = (number: number): string => unitFile(`busybox sleep ${number}`)
const messageOf = ({ value }: TestResponse): string => value.error?.message ?? 'accepted'

async function start() {
  const node = await makeNode()
  const recordOf = (name: string) => readRecord(node.store, units, `${name}.service`)
  const leaderTerm = { term: term(1), electedMs: 0, signal: new AbortController().signal }
  const gate = { check: (): void => undefined }
  Object.assign(node.store, { gate })
  return {
    node,
    gate,
    recordOf,
    fileOf: async (name: string) => (await recordOf(name))?.value.file,
    submit: (name: string, file?: string, caller?: AskOptions) =>
      node.ask('PUT', `/v1/units/${name}.service`, { file, replace: true }, caller),
    rollBack: (name: string, body: object = {}, caller?: AskOptions) =>
      node.ask('POST', `/v1/units/${name}.service/rollback`, body, caller),
    numbersOf: async (name: string, caller?: AskOptions): Promise<number[]> => {
      const path = `/v1/units/${name}.service/revisions`
      const { value } = await node.ask('GET', path, undefined, caller)
      return value.revisions.map(({ number }: { number: number }) => number)
    },
    launch: (name: string, file?: string) =>
      node.ask('PUT', `/v1/units/${name}.service`, { file, desired: 'launched' }),
    /** Does what the leader does when the monitored update of the unit fails. */
    failUpdate: async (name: string) => {
      const records = await listRecords(node.store, unitUpdates, 'local')
      const outcome = { kind: 'failed', unit: `${name}.service`, reason: 'its output' } as const
      for (const { then } of await decideNextStep(node.context, records, outcome, new Set()))
        node.store.put(...then)
    },
    storedCount: async () => (await listRecords(node.store, unitRevisions, 'local')).length,
    finishRollback: async (name: string) =>
      rollBackInstances(
        node.context as unknown as ControllerContext,
        leaderTerm,
        (await recordOf(name))!,
      ),
  }
}

t.test('a unit keeps five revisions until it is destroyed', async (t) => {
  const { node, submit, rollBack, numbersOf, fileOf, storedCount } = await start()
  await submit('web', version(1))
  t.equal(await storedCount(), 0)
  t.match(messageOf(await rollBack('web')), 'has no earlier revision')
  for (const number of [2, 3, 4, 5, 6, 6]) await submit('web', version(number))
  t.same([await numbersOf('web'), await storedCount()], [[2, 3, 4, 5, 6], 4])
  t.match(messageOf(await rollBack('web', { to: 1 })), 'has no revision 1')
  t.match(messageOf(await rollBack('web', { basedOn: 5 })), 'somebody else has changed')
  t.has((await rollBack('web', { to: 2 })).value, { number: 7, restored: 2 })
  t.equal(await fileOf('web'), version(2))
  t.has((await rollBack('web', { to: 7 })).value, { number: 7 }, 'a repetition changes nothing')
  await rollBack('web')
  t.equal(await fileOf('web'), version(6))
  await node.ask('DELETE', '/v1/units/web.service')
  t.equal(await storedCount(), 0)
})

t.test("a replacement through fleet's API is a revision", async (t) => {
  const { node, submit, numbersOf } = await start()
  await submit('web', version(1))
  const options = [{ section: 'Service', name: 'ExecStart', value: '/usr/bin/docker run busybox' }]
  await node.ask('PUT', '/fleet/v1/units/web.service', { options, desiredState: 'inactive' })
  t.same(await numbersOf('web'), [1, 2])
})

t.test('revisions that housekeeping has not yet deleted stay hidden', async (t) => {
  const { node, submit, numbersOf } = await start()
  for (const number of [1, 2, 3]) await submit('web', version(number))
  node.store.put({ kind: 'delete', key: units.key('web.service') })
  await submit('web', version(4))
  t.same(await numbersOf('web'), [1], 'the files of the destroyed unit stay hidden')
})

t.test(
  'a rollback of a template changes its instances, but none with their own file',
  async (t) => {
    const { submit, rollBack, fileOf, finishRollback, storedCount } = await start()
    const files = () => Promise.all(['web@1', 'web@2', 'web@3', 'web@own'].map(fileOf))
    for (const number of [1, 2, 3]) {
      await submit('web@', version(number))
      for (let at = number; at <= 3; at += 1) await submit(`web@${at}`)
    }
    await submit('web@own', version(9))
    t.equal(await storedCount(), 2, 'instances have no revisions')
    t.match(messageOf(await rollBack('web@3')), 'is an instance')
    t.has((await rollBack('web@')).value, { otherInstances: 2 })
    await finishRollback('web@')
    t.same(await files(), [1, 2, 2, 9].map(version))
    await rollBack('web@', { to: 3 })
    await finishRollback('web@')
    t.same(await files(), [3, 3, 3, 9].map(version))
  },
)

t.test('a rollback of many instances resumes after an interruption', async (t) => {
  const { node, submit, rollBack, recordOf, finishRollback } = await start()
  for (const number of [1, 2]) await submit('web@', version(number))
  await submit('web@0')
  const { value } = (await recordOf('web@0'))!
  for (let at = 1; at < 300; at += 1) {
    const name = `web@${at}.service`
    node.store.put(units.put({ ...value, name }, name))
  }
  await rollBack('web@')
  const restoredCount = async () =>
    (await listRecords(node.store, units, 'local')).filter((each) => each.value.file === version(1))
      .length
  const transact = node.store.transact.bind(node.store)
  node.store.transact = (transaction) => {
    node.store.transact = () => Promise.reject(new Error('deposed'))
    return transact(transaction)
  }
  await t.rejects(finishRollback('web@'), /deposed/)
  t.equal(await restoredCount(), 101)
  node.store.transact = transact
  t.ok(await finishRollback('web@'))
  t.equal(await restoredCount(), 301)
  t.notOk((await recordOf('web@'))?.value.pendingRollback)
})

t.test('a token cannot restore a file that it could not submit', async (t) => {
  const { node, submit, rollBack } = await start()
  const token = await newTokenOptions(node, { scope: 'deploy' })
  await submit('web', unitFile('--privileged busybox'))
  await submit('web', version(2))
  t.match(messageOf(await rollBack('web', {}, token)), 'may not submit privileged units')
  // Only instance 7 is privileged: it publishes the port of the API.
  for (const file of [unitFile('-p %i381:80 busybox'), version(2)]) {
    await submit('api@', file)
    await submit('api@7')
  }
  const { revision } = await node.store.view()
  t.match(messageOf(await rollBack('api@', {}, token)), 'may not submit privileged units')
  t.equal((await node.store.view()).revision, revision, 'nothing was written')
})

t.test("an administrator's rollback keeps the permissions of the earlier submitter", async (t) => {
  const { node, submit, rollBack, fileOf, finishRollback } = await start()
  const file = unitFile('-p %i381:80 busybox')
  await submit('web@', file, await newTokenOptions(node, { scope: 'deploy' }))
  await submit('web@', version(2))
  await submit('web@1')
  t.equal(messageOf(await rollBack('web@')), 'accepted')
  t.match(messageOf(await submit('web@7')), 'the submitter of web@.service')
  await submit('web@7', version(2))
  await finishRollback('web@')
  t.same([await fileOf('web@1'), await fileOf('web@7')], [file, version(2)])
  t.match((await readEvents(node.store, 1)).events, [
    { kind: 'unit.rollback-failed', unit: 'web@7.service' },
  ])
})

t.test('a limited token sees and changes only its own revisions and instances', async (t) => {
  const { node, submit, rollBack, numbersOf, fileOf, finishRollback } = await start()
  const on = (team: string, number: number) =>
    `${version(number)}[X-Fleet]\nMachineMetadata=team=${team}\n`
  const limits = { units: ['web@.service', 'web@1.service'], machines: { team: ['a'] } }
  const token = await newTokenOptions(node, { scope: 'deploy', ...limits })
  for (const file of [on('b', 1), on('a', 2), on('a', 3)]) await submit('web@', file)
  for (const name of ['web@1', 'web@2']) await submit(name)
  t.same(await numbersOf('web@', token), [2, 3])
  t.match(messageOf(await rollBack('web@', { to: 1 }, token)), 'has no revision 1')
  t.notMatch((await rollBack('web@', {}, token)).text, 'web@2')
  await finishRollback('web@')
  t.same([await fileOf('web@1'), await fileOf('web@2')], [on('a', 2), on('a', 3)])
})

const monitored = (file: string): string => `${file}[X-Fleet]\nUpdateFailureAction=rollback\n`

t.test(
  'an automatic rollback has the permissions of the caller who started the update',
  async (t) => {
    const { node, launch, submit, fileOf, failUpdate } = await start()
    await launch('web', unitFile('--privileged busybox'))
    await submit('web', monitored(version(2)), await newTokenOptions(node, { scope: 'deploy' }))
    await failUpdate('web')
    t.equal(await fileOf('web'), monitored(version(2)))
    t.match((await readEvents(node.store, 1)).events, [
      { kind: 'unit.rollback-failed', message: /may not submit privileged units/ },
    ])
    t.same(await listRecords(node.store, unitUpdates, 'local'), [])
  },
)

t.test('an automatic rollback runs once, and restores the file most instances had', async (t) => {
  const { node, launch, submit, fileOf, recordOf, failUpdate, finishRollback } = await start()
  const names = ['web@1', 'web@2', 'web@3']
  await submit('web@', version(1), await newTokenOptions(node, { scope: 'deploy' }))
  for (const name of names) await launch(name)
  await submit('web@', version(2))
  await submit('web@1')
  await submit('web@', monitored(version(3)))
  for (const name of names) await submit(name)
  await failUpdate('web@1')
  await failUpdate('web@2')
  await finishRollback('web@')
  t.same(await Promise.all(names.map(fileOf)), [1, 1, 1].map(version))
  t.has((await recordOf('web@'))?.value, { revision: 4, submitter: { isPrivileged: false } })
  const token = await newTokenOptions(node, { scope: 'deploy', units: ['web@.service'] })
  const { text } = await node.ask('GET', '/v1/units/web@.service/revisions', undefined, token)
  t.match(text, '"another unit has failed"')
})

t.test('a former canary that fails last does not spread its earlier file', async (t) => {
  const { node, launch, submit, fileOf, failUpdate, finishRollback } = await start()
  const names = ['web@1', 'web@2', 'web@3']
  await submit('web@', version(1))
  for (const name of names) await launch(name)
  await submit('web@', version(2))
  await submit('web@1')
  await submit('web@', monitored(version(3)))
  for (const name of names) await submit(name)
  // The leader deletes the update records of the instances that have passed.
  for (const name of ['web@2', 'web@3'])
    node.store.put({ kind: 'delete', key: unitUpdates.key('web@.service', `${name}.service`) })
  await failUpdate('web@1')
  await finishRollback('web@')
  t.same(await Promise.all(['web@', ...names].map(fileOf)), [1, 1, 1, 1].map(version))
})

t.test('a canary that returns to the file of the other instances is not monitored', async (t) => {
  const { launch, submit } = await start()
  await submit('web@', monitored(version(1)))
  for (const name of ['web@1', 'web@2', 'web@3']) await launch(name)
  await submit('web@', monitored(version(2)))
  t.equal((await submit('web@1')).value.watchedRevision, 2)
  await submit('web@', monitored(version(1)))
  t.notOk((await submit('web@1')).value.watchedRevision)
})

t.test('one check ends the monitoring of 1,000 instances, with one event', async (t) => {
  const { node, launch, submit } = await start()
  await submit('web@', version(1))
  await launch('web@0')
  await submit('web@', monitored(version(2)))
  await submit('web@0')
  const { value } = (await readRecord(node.store, unitUpdates, 'web@.service', 'web@0.service'))!
  for (let at = 1; at < 1000; at += 1) {
    const unit = `web@${at}.service`
    node.store.put(unitUpdates.put({ ...value, unit }, value.service, unit))
  }
  const records = await listRecords(node.store, unitUpdates, 'local')
  for (const { then } of await decideNextStep(
    node.context,
    records,
    { kind: 'stalled' },
    new Set(),
  ))
    node.store.put(...then)
  t.equal((await listRecords(node.store, unitUpdates, 'local')).length, 0)
  const { events } = await readEvents(node.store, 10)
  t.equal(events.filter(({ kind }) => kind === 'unit.update-stalled').length, 1)
})

t.test('the leader does not roll instances back if the store is full', async (t) => {
  const { node, gate, submit, rollBack, fileOf, recordOf, finishRollback } = await start()
  for (const number of [1, 2]) await submit('web@', version(number))
  for (const name of ['web@1', 'web@2']) await submit(name)
  await rollBack('web@')
  gate.check = () => {
    throw new JangadaError('JGD_STORE_FULL', 'the store is full')
  }
  t.ok(await finishRollback('web@'))
  t.equal(await fileOf('web@1'), version(2))
  t.notOk((await recordOf('web@'))?.value.pendingRollback)
  t.match((await readEvents(node.store, 1)).events, [
    { kind: 'unit.rollback-failed', message: /web@1.service and 1 more .* the store is full/ },
  ])
})

t.test('an automatic rollback never restores the revision that has just failed', async (t) => {
  const { launch, submit, fileOf, failUpdate } = await start()
  await submit('web@', monitored(version(1)))
  await launch('web@1')
  await submit('web@', monitored(version(2)))
  await submit('web@1')
  await failUpdate('web@1')
  // A client gives the restored file to the instance before the leader does.
  t.notOk((await submit('web@1')).value.watchedRevision)
  await failUpdate('web@1')
  t.equal(await fileOf('web@'), monitored(version(1)))
})

t.test(
  'if a template is rolled back during a submit, the instance gets the restored file',
  async (t) => {
    const { node, launch, submit, fileOf, failUpdate, finishRollback } = await start()
    await submit('web@', version(1))
    for (const name of ['web@1', 'web@2']) await launch(name)
    await submit('web@', monitored(version(2)))
    await submit('web@1')
    const transact = node.store.transact.bind(node.store)
    node.store.transact = async (transaction) => {
      node.store.transact = transact
      await failUpdate('web@1')
      await finishRollback('web@')
      return transact(transaction)
    }
    await submit('web@2')
    t.same([await fileOf('web@1'), await fileOf('web@2')], [1, 1].map(version))
  },
)

t.test('exit code 0 fails an update only if the old container was running', async (t) => {
  const { node, launch, submit } = await start()
  node.store.put(machine(ids.n2, 'n2'))
  for (const name of ['failing', 'running', 'unplaced']) await launch(name, version(1))
  for (const [name, active, sub] of [
    ['failing', 'activating', 'auto-restart'],
    ['running', 'active', 'running'],
  ] as const) {
    node.store.put(placement(`${name}.service`, ids.n2))
    node.store.put(putUnitState(node, `${name}.service`, ids.n2, { active, sub }))
  }
  for (const name of ['failing', 'running', 'unplaced']) await submit(name, monitored(version(2)))
  const records = await listRecords(node.store, unitUpdates, 'local')
  t.same(
    records.map(({ value }) => value.wasRunning),
    [false, true, false],
  )
})
