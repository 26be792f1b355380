/** Most voters are lost permanently. The cluster is recovered from one remaining voter, and grows again. */
import t from 'tap'
import { waitForNode, nodeService, clusterStateDir, jangadaPath } from '../../../rack/cluster.ts'
import { jangada, waitForStatus, votersOf } from '../../../rack/demo/expected-state.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { startRack, waitForLeader, waitForNoLeader } from '../../scenarios/rack-fixture.ts'

t.setTimeout(400_000)

const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: 3, cluster: {} })
const waitForThreeVoters = (host: string) =>
  waitForStatus(rack, host, 'three voters', (report) => votersOf(report).length === 3)

await t.test('the cluster is recovered from one of three voters', async (t) => {
  await waitForThreeVoters('n1')
  const survivor = await waitForLeader(rack, 'n1')
  const lost = hosts.filter((name) => name !== survivor)
  await jangada(rack, survivor, 'kv', 'put', 'before', 'kept')
  await Promise.all(lost.map((name) => rack.powerOff(name)))
  await waitForNoLeader(rack, survivor)
  const { code, stderr } = await rack.exec(survivor, [jangadaPath, 'kv', 'put', 'during', '1'])
  t.match({ code, stderr }, { code: 1, stderr: /JGD_NO_QUORUM/ })

  const recover = [jangadaPath, 'cluster', 'recover', '--state-dir', clusterStateDir]
  const refused = await rack.exec(survivor, recover)
  t.match(refused, { code: 1, stderr: /next: stop it first/ }, 'refused while the node runs')
  await rack.stopService(survivor, nodeService)
  const preview = await rack.sh(survivor, recover)
  t.match(preview, /kept: the state of member \d+ in/)
  t.match(preview, /removed: member \d+ at .* member \d+ at/)
  t.match(preview, /nothing was changed/)
  t.match(
    await rack.sh(survivor, [...recover, '--yes']),
    /done: member \d+ on this machine is the only voter/,
  )
  const up = [jangadaPath, 'daemon', '--state-dir', clusterStateDir, '--name', survivor]
  await rack.startService(survivor, nodeService, up)
  await waitForNode(rack, survivor)
  const statusOfSurvivor = await waitForStatus(
    rack,
    survivor,
    'the recovered voter is the leader',
    ({ leader, stale }) => {
      return leader?.name === survivor && stale === false
    },
  )
  t.same(votersOf(statusOfSurvivor), [survivor])
  t.match(await jangada(rack, survivor, 'kv', 'get', 'before'), /kept/, 'earlier writes are kept')
  await jangada(rack, survivor, 'kv', 'put', 'after', '1')
  t.pass('writes are accepted')

  const before = new Set((await statusOf(rack, survivor)).members.map(({ id }) => id))
  for (const name of lost) {
    await rack.powerOn(name)
    await waitForStatus(rack, survivor, `${name} is a member`, ({ members }) => {
      return members.some((each) => each.name === name && !before.has(each.id))
    })
    t.pass(`${name} finds that it was removed, and joins as a new member`)
  }
  t.same(votersOf(await waitForThreeVoters(survivor)).toSorted(), hosts)
  t.match(await jangada(rack, survivor, 'events'), /was recovered from member \d+ alone/)
  const [one = ''] = lost
  t.match(await jangada(rack, one, 'kv', 'get', 'after'), /1/, 'all members have the same data')
})
