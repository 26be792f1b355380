/**
 * A cluster of four hosts switches an idle worker off, and wakes it when a unit needs it.
 *
 *     npm run test:long -- power      (as root)
 */
import t from 'tap'
import { jangada, waitForStatus } from '../../rack/demo/expected-state.ts'
import { listenForWakeOnLan } from '../../rack/wake-on-lan.ts'
import { startRack, unitsOn, waitFor } from '../scenarios/rack-fixture.ts'
import { UnitClient, unitFile } from '../scenarios/unit-client.ts'

t.setTimeout(600_000)

const worker = 'n4'
const rack = await startRack(t, { hosts: 4, cluster: { workers: [worker] } })
const client = new UnitClient(rack, 'n1')

await t.test('an idle worker is switched off, and woken for a unit that waits', async (t) => {
  await client.start('everywhere.service', unitFile('Global=true'))
  await waitFor(
    rack,
    `the global unit runs on ${worker}`,
    async () => (await unitsOn(rack, worker)).length > 0,
  )
  const woken: string[] = []
  t.teardown(await listenForWakeOnLan(rack, (host) => woken.push(host)))
  const setIdleSeconds = (value: string): Promise<string> =>
    jangada(rack, 'n1', 'cluster', 'set', `power-off-idle-seconds=${value}`)
  await setIdleSeconds('1')
  await waitFor(rack, `${worker} has shut down`, async () => !(await rack.isOn(worker)))
  await setIdleSeconds('off')
  const { events, machines } = await waitForStatus(rack, 'n1', `${worker} is off`, (status) =>
    status.machines.some(({ status: each }) => each === 'off'),
  )
  t.same(
    machines.map(({ status }) => status),
    ['ready', 'ready', 'ready', 'off'],
  )
  t.ok(events.some(({ message }) => message === `${worker} shuts down, because it is idle`))
  t.match(
    await rack.logs(worker, 'docker'),
    'Stopped docker.service',
    'systemd has shut the host down',
  )

  await client.start('pinned.service', unitFile(`MachineID=${machines[3]!.id}`))
  await waitFor(rack, 'a magic packet has started a host', async () => woken.length > 0)
  t.equal((await client.waitUntilUnitsRunExactlyOnce(['pinned.service']))('pinned.service'), worker)
  t.same(woken, [worker])
})
