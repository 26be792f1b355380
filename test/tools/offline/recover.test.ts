/** Recovers a cluster that has lost the majority of its voters, from the state of one voter. */
import { readdirSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { directoryDisk } from '../../../src/platform/files/disk.ts'
import { planRecovery, recover } from '../../../src/tools/offline/recover.ts'
import { digestsOf, put, startMember, createLastSurvivingVoter, readText } from './fixture.ts'

t.test('the preview shows what is kept and lost, and changes nothing', async (t) => {
  const directory = t.testdir()
  const cluster = await createLastSurvivingVoter(directory)
  const before = digestsOf(directory)
  const plan = await planRecovery(directory)
  t.same(digestsOf(directory), before, 'the plan changes nothing')
  t.match(plan, { member: 1, log: 'wal', kept: { clusterId: cluster, userKeys: 2 } })
  t.equal(plan.last - plan.commit, 1, 'one entry is not known to be committed')
  t.same(
    plan.others.map(({ address }) => address),
    ['192.0.2.2:7382', '192.0.2.3:7382'],
  )

  t.same(await recover(directory), plan)
  const { store, stop } = await startMember(directory, cluster)
  t.equal(store.member.id, plan.newMember, 'the member id was never used before')
  // The new log begins a million indexes and a thousand terms after the old one. The new member id
  // equals the first index of the new log.
  const reached = store.member.status()
  t.ok(
    reached.lastIndex >= plan.newMember && reached.term > 1000,
    'indexes and terms that others may have used are not used again',
  )
  t.equal(await readText(store, 'app/a'), 'agreed')
  t.equal(
    await readText(store, 'app/b'),
    'maybe-uncommitted',
    'an entry that may have been acknowledged is kept',
  )
  t.same(
    store.knownMembers().map(({ id }) => id),
    [plan.newMember],
  )
  t.match(await put(store, { 'app/c': 'goes on' }), { succeeded: true })

  await t.rejects(planRecovery(directory), { code: 'JGD_CONFLICT', hint: /stop it first/ })
  await stop()
  t.equal(readdirSync(directory).filter((name) => name.startsWith('wal.aside-')).length, 1)
})

t.test('a directory that cannot be recovered gets an error with the next step', async (t) => {
  const directory = t.testdir()
  await t.rejects(planRecovery(directory), { code: 'JGD_NOT_INITIALIZED', hint: /--state-dir/ })
  const cluster = await createLastSurvivingVoter(directory)
  const disk = directoryDisk(directory)
  await disk.rename('wal', 'wal.aside-1')
  // Simulates an interrupted attempt by the leader to create a new member on this machine.
  await disk.makeDirectory('wal')
  await disk.makeDirectory('wal/segments')
  await t.rejects(planRecovery(directory), { code: 'JGD_NOT_FOUND', hint: /wal\.aside-1.*--log/ })
  await recover(directory, 'wal.aside-1')
  const { store, stop } = await startMember(directory, cluster)
  t.equal(await readText(store, 'app/b'), 'maybe-uncommitted')
  await stop()
  await t.rejects(recover(directory, 'wal.aside-1'), { code: 'JGD_CONFLICT', hint: /--log/ })
  t.ok(
    readdirSync(path.join(directory, 'wal.aside-1')).length > 0,
    'the log that was set aside stays',
  )
})
