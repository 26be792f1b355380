/**
 * The bug: with live-restore, `systemctl poweroff` sent SIGTERM to a database that closes its files on SIGINT, and then
 * killed it.
 */
import t from 'tap'
import { nodeService } from '../../../rack/cluster.ts'
import { jangada } from '../../../rack/demo/expected-state.ts'
import { startRack, waitFor } from '../../scenarios/rack-fixture.ts'

t.setTimeout(600_000)

const rack = await startRack(t, { hosts: 2, cluster: { workers: ['n2'] } })

/** Closing takes longer than the node has after SIGTERM. Like a web server, the service has no `restart:`. */
const composeFile = `services:
  db:
    image: busybox:jangada
    pull_policy: never
    stop_signal: SIGINT
    stop_grace_period: 30s
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.hostname == n2]}}
    command:
      - sh
      - -c
      - |
        trap 'sleep 2; echo closed >>/data/log; exit 0' INT; trap '' TERM
        echo opened >>/data/log; while :; do sleep 1 & wait; done
volumes: {data: {}}
`
await rack.sh('n1', ['sh', '-c', 'printf %s "$0" >/run/compose.yaml', composeFile])
await jangada(rack, 'n1', 'compose', '-f', '/run/compose.yaml', '-p', 'shop', 'up', '--no-spread')

/** Returns the log of the database once it has been opened `count` times. */
async function logAfterStart(count: number): Promise<string[]> {
  const read = async (): Promise<string[]> => {
    const script = 'cat $(docker volume inspect -f {{.Mountpoint}} shop_data)/log'
    return (await rack.exec('n2', ['sh', '-c', script])).stdout.trim().split('\n')
  }
  const isOpened = async (): Promise<boolean> =>
    (await read()).filter((line) => line === 'opened').length >= count
  await waitFor(rack, 'the database runs', isOpened)
  return read()
}

async function powerOffAndOn(): Promise<void> {
  // The shutdown may kill the command before it ends.
  await rack.exec('n2', ['systemctl', 'poweroff'])
  await waitFor(rack, 'n2 is off', async () => (await rack.status('n2')).state === 'off')
  await rack.powerOn('n2')
}

await t.test('the node stops a database before the power goes off, without a quorum', async (t) => {
  await logAfterStart(1)
  await rack.stopService('n1', nodeService)
  await powerOffAndOn()
  await rack.startService('n1', nodeService)
  t.same(await logAfterStart(2), ['opened', 'closed', 'opened'])
  t.notMatch(await rack.logs('n2', 'jangada-shutdown'), /^[0-9a-f]{12}$/m, 'not by docker stop')
})

await t.test('a restart of the node stops nothing, and a shutdown without it does', async (t) => {
  await rack.sh('n2', ['systemctl', 'restart', nodeService])
  await rack.sh('n2', ['systemctl', 'stop', nodeService])
  t.same(await logAfterStart(2), ['opened', 'closed', 'opened'])
  await powerOffAndOn()
  t.same((await logAfterStart(3)).slice(2), ['opened', 'closed', 'opened'])
  t.match(await rack.logs('n2', 'jangada-shutdown'), /^[0-9a-f]{12}$/m, 'by docker stop')
})
