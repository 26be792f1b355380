/** The bug: a volume stayed on a machine whose link flapped, and on one whose pool was read-only. Here with real TCP and btrfs. */
import t from 'tap'
import { sleep } from '../../../src/ports/clock.ts'
import { projectOn } from '../../scenarios/compose-fixture.ts'
import { readHostFile, startRack } from '../../scenarios/rack-fixture.ts'
import {
  dataHosts,
  directoryOf,
  onDataHosts,
  otherDataHost,
  ownerOf,
  runOn,
  waitForCopy,
  waitForUser,
  waitForVolume,
} from '../../scenarios/volume-fixture.ts'

t.setTimeout(600_000)

const rack = await startRack(t, { hosts: 3, cluster: { workers: dataHosts } })
const project = projectOn(rack, 'shop')
const volume = 'shop_data'
await project.write(
  'compose.yaml',
  `services:
  db: {image: "busybox:jangada", restart: always, init: true, ${onDataHosts}, volumes: [data:/data], command: [sleep, "100000"]}
volumes:
  data: {x-failover: true}
`,
)
await project.run('jangada compose up')
await waitForCopy(rack, volume)
const first = await ownerOf(rack, volume)
const second = otherDataHost(first)
await runOn(rack, first, 'echo row >"$1/log"', await directoryOf(rack, first, volume))

async function logOn(host: string): Promise<string> {
  await waitForVolume(rack, volume, `is on ${host}`, ({ machineName }) => machineName === host)
  await waitForUser(rack, host, volume)
  return readHostFile(rack, host, `${await directoryOf(rack, host, volume)}/log`)
}

await t.test('a volume leaves a machine whose link flaps', async (t) => {
  for (let round = 1; round <= 7 && (await ownerOf(rack, volume)) === first; round += 1) {
    t.comment(`loss ${round}`)
    await rack.cut(first)
    await sleep(rack.clock, 20_000)
    await rack.reconnect(first)
    await sleep(rack.clock, 6000)
  }
  t.equal(await logOn(second), 'row\n')
})

await t.test('it leaves a read-only pool, even for the machine that has flapped', async (t) => {
  await waitForCopy(rack, volume)
  await runOn(
    rack,
    second,
    'until mount -o remount,ro /var/lib/docker/jangada/pool; do sleep 1; done',
  )
  t.equal(await logOn(first), 'row\n')
})
