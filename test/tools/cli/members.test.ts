/**
 * `jangada cluster quorum`, `members`, `settings` and `leave`: lists, descriptions, requested roles and
 * refusals.
 */
import type { Test } from 'tap'
import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { machineId, memberId } from '../../../src/base/ids.ts'
import {
  admissions,
  clusterSettings,
  members,
  placements,
  volumes,
  votingPreferences,
} from '../../../src/core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../../src/core/records/schemas/cluster.ts'
import type { ApiContext } from '../../../src/node/api/context.ts'
import type { MemberReport, QuorumReport } from '../../../src/node/leader/voters/quorum-report.ts'
import { ids, machine, placement } from '../../node/api/fixture.ts'
import { type TestCluster, makeTestCluster } from './fixture.ts'

const memberReport = (id: number, extra: Partial<MemberReport> = {}): MemberReport => ({
  memberId: id,
  isVoter: true,
  isReachable: true,
  silentMs: 0,
  lagMs: 0,
  // `lagMs` is exact, not a lower bound.
  isAtLeast: false,
  lagEntries: 0,
  ...extra,
})

const reportOf = (...list: MemberReport[]): QuorumReport => ({
  leader: 1,
  term: 2,
  isJoint: false,
  members: list,
  pendingChange: '',
})

const putSettings = (cluster: TestCluster, changes: Partial<ClusterSettingsRecord>) =>
  clusterSettings.put(
    {
      v: 1,
      clusterId: cluster.node.init.clusterId,
      createdMs: 1,
      featureLevel: 1,
      voters: 3,
      admission: 'sticky',
      status: 'full',
      ...changes,
    },
    'cluster',
  )

/** The voters n1, n2 and n3 have the member ids 1 to 3. */
async function threeVoters(
  t: Test,
  report?: QuorumReport,
  apiChanges: Partial<ApiContext> = {},
): Promise<TestCluster> {
  const cluster = await makeTestCluster(t, {
    ...(report !== undefined && { quorum: () => Promise.resolve(report) }),
    ...apiChanges,
  })
  const { store } = cluster.node
  const all = [ids.n1, ids.n2, ids.n3]
  store.put(
    putSettings(cluster, {}),
    ...all.map((id, at) => machine(id, `n${at + 1}`, { roleCeiling: 'voter', durable: true })),
    ...all.map((id, at) =>
      members.put(
        {
          v: 1,
          memberId: at + 1,
          machineId: id,
          address: `a${at}:1`,
          incarnation: 'i',
          addedMs: 1,
        },
        String(at + 1),
      ),
    ),
  )
  store.leadership = { ...store.leadership, voters: [1, 2, 3].map((id) => memberId(id)) }
  return cluster
}

const requestedRole = async (cluster: TestCluster, id: string): Promise<string | undefined> => {
  const { items } = await cluster.node.store.range({ key: votingPreferences.key(id) }, 'local')
  return items[0] === undefined ? undefined : votingPreferences.read(items[0])?.value.preference
}

t.test('quorum shows how many voters the cluster can lose', async (t) => {
  const report = reportOf(
    memberReport(1),
    memberReport(2, { lagMs: 1200, lagEntries: 7 }),
    memberReport(3),
  )
  const { jangada } = await threeVoters(t, report)
  t.match(await jangada('cluster quorum'), {
    code: 0,
    out: '3 voters, can lose 1; n2 is 1.2 s behind\n',
  })
  t.match((await jangada('cluster quorum --full')).out, /2 +n2 +voter +- +- +1\.2s +7/)
  const { failureTolerance, members: rows } = JSON.parse(
    (await jangada('cluster quorum --json')).out,
  )
  t.same([failureTolerance, rows.length], [1, 3])
})

t.test('"quorum" exits with 1 while writes are blocked, with or without a leader', async (t) => {
  const offline = { isReachable: false, silentMs: 3000 }
  const { jangada } = await threeVoters(
    t,
    reportOf(memberReport(1), memberReport(2, offline), memberReport(3, offline)),
  )
  t.match(await jangada('cluster quorum'), {
    code: 1,
    out: /3 voters, 1 answers, writes wait for 1 more/,
  })
  const withoutLeader = await threeVoters(t)
  t.match(await withoutLeader.jangada('cluster quorum'), {
    code: 1,
    out: '3 voters; this node knows no leader: writes wait until 2 of them reach each other\n',
  })
})

t.test('"leader" prints the leader, and exits with 1 while there is none', async (t) => {
  const { jangada, node } = await threeVoters(t)
  t.same(await jangada('cluster leader'), {
    code: 0,
    out: 'n1 (member 1) is the leader\n',
    err: '',
  })
  t.match(JSON.parse((await jangada('cluster leader --json')).out), {
    name: 'n1',
    machineId: ids.n1,
  })
  node.store.leadership = { ...node.store.leadership, leader: undefined }
  t.match(await jangada('cluster leader'), {
    code: 1,
    out: '',
    err: /knows no leader.*JGD_NO_QUORUM/,
  })
})

t.test('a different number of voters can be requested', async (t) => {
  const cluster = await threeVoters(t, reportOf(memberReport(1), memberReport(2), memberReport(3)))
  t.match(await cluster.jangada('cluster quorum --voters 5'), {
    code: 0,
    out: /the requested number of voters is 5/,
  })
  t.match((await cluster.jangada('events')).out, /voters changed from 3 to 5/)
  t.match(await cluster.jangada('cluster quorum --voters 4'), { code: 2, err: /1, 3, 5 or 7/ })
  const { status, value } = await cluster.node.ask('PATCH', '/v1/quorum', { voters: 4 })
  t.match({ status, value }, { status: 400, value: { error: { code: 'JGD_BAD_REQUEST' } } })
})

t.test('cluster settings are listed, set, and reported in events', async (t) => {
  const { jangada, node } = await threeVoters(t)
  t.match(await jangada('cluster settings'), {
    code: 0,
    out: /replacements-per-second +25 +yes/,
  })
  t.match(await jangada('cluster set replacements-per-second=100 admission=auto'), {
    code: 0,
    out: /admission +auto +no[^]*replacements-per-second +100 +no/,
  })
  t.match((await jangada('events')).out, /replacements-per-second changed from 25 to 100/)
  t.match(await jangada('cluster set replacements-per-second='), {
    code: 0,
    out: /second +25 +yes/,
  })
  for (const [words, err] of [
    ['admission=perhaps', /admission=perhaps: expected sticky, approve, auto/],
    ['replacements-per-second=0', /expected 0\.1 to 10000/],
    ['admision=auto', /the setting admision does not exist[^]*did you mean admission/],
  ] as const) {
    t.match(await jangada(`cluster set status=off ${words}`), { code: 2, err })
  }
  t.match(
    (await jangada('cluster settings')).out,
    /status +full +yes/,
    'all settings of a command apply, or none',
  )
  t.match(await jangada('cluster set admission'), { code: 2, err: /use NAME=VALUE/ })
  const { status } = await node.ask('PATCH', '/v1/settings', { settings: { status: 1 } })
  t.equal(status, 400)
})

t.test(
  '"leave" refuses a machine that the cluster needs, and lists the volumes left on it',
  async (t) => {
    const cluster = await threeVoters(t)
    const { jangada, node } = cluster
    node.store.put(placement('a.service', ids.n2))
    t.match(await jangada('machine rm n2'), { code: 1, out: '', err: /replace n2 as voter/ })
    t.notMatch((await jangada('events')).out, /n2 drains/, 'the refusal starts no drain')
    node.store.put(machine(ids.n3, 'n3', { status: 'lost' }))
    t.match(await jangada('machine rm n3 --force --deadline 1s'), {
      code: 2,
      err: /--force does not drain/,
    })
    t.match(await node.ask('POST', '/v1/machines/n3/leave'), {
      status: 409,
      value: { error: { message: /n3 is lost/, hint: /switched off/ } },
    })
    const volume = {
      v: 1,
      name: 'data',
      machine: ids.n2,
      driver: 'local',
      unit: '',
      sinceMs: 1,
    } as const
    node.store.put(volumes.put(volume, ids.n2, 'data'))
    const range = node.store.range.bind(node.store)
    const changesWhileWaiting = [
      // The node fails a request, as it does when its own member has just been removed.
      () => (node.store.range = () => Promise.reject(new JangadaError('JGD_NO_QUORUM', 'none'))),
      () => (node.store.range = range),
      () => node.store.put({ kind: 'delete', key: placements.key(ids.n2, 'a.service') }),
      () => node.store.put({ kind: 'delete', key: members.key('2') }),
    ]
    const sleep = async (): Promise<void> => changesWhileWaiting.shift()?.()
    t.match(await jangada('machine rm n2 --force', { sleep }), {
      code: 0,
      out: /^n2: 1 unit to stop\nn2: another machine replaces it as voter\nn2 has left the cluster\nunits wait for volumes that are on n2: data\n/,
    })
    t.notMatch((await jangada('machines')).out, /n2/)
    t.match((await jangada('events')).out, /n2 is leaving the cluster: its units are being stopped/)
    node.store.leadership = { ...node.store.leadership, voters: [memberId(1)] }
    t.match(await jangada('machine rm n1 --force'), { code: 1, err: /n1 is the only voter/ })
    t.match(await jangada('machine rm n9'), { code: 1, err: /JGD_NOT_FOUND/ })
  },
)

t.test('promote, demote and pin are remembered, and can be reverted', async (t) => {
  const cluster = await threeVoters(t)
  cluster.node.store.put(
    machine('4'.repeat(32) as never, 'n4', { roleCeiling: 'voter', durable: true }),
  )
  t.match(await cluster.jangada('cluster member demote n2'), {
    code: 0,
    out: /n2 will become a worker/,
  })
  t.equal(await requestedRole(cluster, ids.n2), 'worker')
  t.match(
    (await cluster.jangada('cluster members')).out,
    /2 +2{8}\.\.\. +n2 +voter +- +ready +worker/,
  )
  t.match(await cluster.jangada('cluster member promote n2'), {
    code: 0,
    out: 'n2 stays a voter\n',
  })
  t.equal(await requestedRole(cluster, ids.n2), 'voter')
  t.match(await cluster.jangada('cluster member pin n2 --off'), {
    code: 0,
    out: /the cluster chooses/,
  })
  t.equal(await requestedRole(cluster, ids.n2), undefined)
  t.match(await cluster.jangada('cluster member pin n1'), { code: 0, out: /n1 stays a voter/ })
  t.match(await cluster.jangada('cluster member pin n4'), {
    code: 0,
    out: 'n4 stays a worker\n',
  })
  t.match((await cluster.jangada('events')).out, /n2: it should not vote/)
})

/** Adds the worker n4 with one placement. */
async function withFourthMachine(
  t: Test,
  changes: Parameters<typeof machine>[2],
  placed: Parameters<typeof placement>[2] = {},
) {
  const cluster = await threeVoters(t)
  const id = machineId('4'.repeat(32))
  cluster.node.store.put(machine(id, 'n4', changes), placement('db.service', id, placed))
  const isPlaced = (): boolean =>
    cluster.node.store.store.get(placements.key(id, 'db.service')) !== undefined
  return { ...cluster, isPlaced }
}

t.test('a switched-off machine can leave without reporting its units as stopped', async (t) => {
  const power = { state: 'off', cause: 'idle', sinceMs: 1, bootId: 'boot' } as const
  const { node, isPlaced } = await withFourthMachine(
    t,
    { status: 'lost', power },
    { desired: 'loaded' },
  )
  await node.ask('POST', '/v1/machines/n4/leave', { force: true })
  t.notOk(isPlaced())
  t.match(await node.ask('POST', '/v1/machines/n4/leave'), { value: { isDone: true } })
})

t.test('only --confirm-off unplaces a Fencing=stop unit that never reported a stop', async (t) => {
  const fence = { timeoutMs: 2000, graceMs: 0, leaving: true, changed: true } as const
  const { jangada, isPlaced } = await withFourthMachine(t, { status: 'left' }, { fence })
  const { out } = await jangada('machine rm n4 --force')
  t.ok(isPlaced())
  const command = /elsewhere: jangada (.*)/.exec(out)![1]!
  t.match(await jangada(command), { code: 0, out: /^n4 has left the cluster\nnext, on n4/ })
  t.notOk(isPlaced())
})

t.test('"leave" shows how many files await copying; after Ctrl-C the machine stays', async (t) => {
  const uncopied = new Set(['a', 'b'])
  const blobs = { findOnlyOn: async () => uncopied } as unknown as NonNullable<ApiContext['blobs']>
  const cluster = await threeVoters(t, undefined, { blobs })
  const { jangada, node } = cluster
  node.store.put(machine(machineId('4'.repeat(32)), 'n4'))
  const waiting = (files: string): string =>
    `n4: waiting until another member has copied ${files} of jobs and projects; --force would not wait\n`

  const stop = new AbortController()
  const interrupted = await jangada('machine rm n4', {
    signal: stop.signal,
    sleep: async () => stop.abort(),
  })
  t.equal(interrupted.code, 130)
  t.match(interrupted.out, waiting('2 files'))
  t.equal(
    interrupted.err,
    'interrupted; n4 is drained, and stays in the cluster\nnext: jangada machine rm n4\n',
  )
  t.match((await node.ask('GET', '/v1/machines')).value.machines[3], { status: 'ready' })

  const copiedWhileWaiting = ['', 'a', '', 'b']
  const sleep = async (): Promise<void> => void uncopied.delete(copiedWhileWaiting.shift() ?? '')
  const { code, out } = await jangada('machine rm n4', { sleep })
  t.equal(code, 0)
  t.equal(
    out.slice(out.indexOf('n4: waiting'), out.indexOf('n4: its key is removed')),
    waiting('2 files') + waiting('1 file'),
    'each count is printed once',
  )
})

t.test('a demotion that leaves fewer voters needs --force', async (t) => {
  const cluster = await threeVoters(t)
  const refused = await cluster.jangada('cluster member demote n3')
  t.match(refused, {
    code: 1,
    err: /no other machine can replace n3 as voter: .* 1 instead of 3 voters /,
  })
  t.match(refused.err, /next: join another machine that may vote first, or use --force/)
  t.equal(await requestedRole(cluster, ids.n3), undefined, 'nothing is changed')
  t.match(await cluster.jangada('cluster member demote n3 --force'), { code: 0 })
  t.equal(await requestedRole(cluster, ids.n3), 'worker')
})

t.test(
  'a machine that cannot be a voter is not promoted, and the error shows the reason',
  async (t) => {
    const cluster = await threeVoters(t)
    cluster.node.store.put(machine('4'.repeat(32) as never, 'n4', { roleCeiling: 'worker' }))
    t.match(await cluster.jangada('cluster member promote n4'), {
      code: 1,
      err: /admitted as a worker/,
    })
    const inMemory = { roleCeiling: 'voter', durable: false } as const
    cluster.node.store.put(machine('4'.repeat(32) as never, 'n4', inMemory))
    t.match(await cluster.jangada('cluster member promote n4'), { code: 1, err: /state in memory/ })
    // The exit code is 1 because this node does not know of a leader. The setting is stored.
    t.match(await cluster.jangada('cluster quorum --diskless'), { code: 1, out: /^3 voters/ })
    t.match((await cluster.jangada('events')).out, /machines without a disk may vote/)
    t.match(
      await cluster.jangada('cluster member promote n4'),
      { code: 0 },
      'machines without a disk may vote now',
    )
    await cluster.jangada('cluster quorum --no-diskless')
    t.match((await cluster.jangada('events')).out, /only machines with a disk may vote/)
    t.match(await cluster.jangada('cluster member promote n9'), { code: 1, err: /no machine n9/ })
  },
)

t.test('taking the right to vote from a member names the next step', async (t) => {
  const cluster = await threeVoters(t)
  for (const id of [ids.n3, machineId('4'.repeat(32))]) {
    const joined = {
      v: 1,
      machineId: id,
      state: 'joined',
      roleCeiling: 'voter',
      sticky: true,
    } as const
    const key = { keyHash: 'a'.repeat(64), publicKey: '', by: 'token', tokenId: '' } as const
    const facts = { name: 'n', macs: [], uuid: '', address: '10.0.0.3' }
    cluster.node.store.put(
      admissions.put({ ...joined, ...key, ...facts, requestedMs: 1, decidedMs: 1 }, id),
    )
  }
  const member = await cluster.jangada(`machine admit ${ids.n3} --no-voter`)
  t.match(member, { code: 0, out: 'next: jangada cluster members' })
  const other = await cluster.jangada(`machine admit ${'4'.repeat(32)} --no-voter`)
  t.match(other, { code: 0, out: /admitted\n$/ })
})

t.test('leadership is not offered to a lost voter', async (t) => {
  const transferLeader = async () => void t.fail('the leader was asked')
  const { node, jangada } = await threeVoters(t, undefined, { transferLeader })
  node.store.put(machine(ids.n3, 'n3', { roleCeiling: 'voter', status: 'lost' }))
  t.match(await jangada('cluster leader transfer n3'), { code: 1, err: 'JGD_CONFLICT' })
})
