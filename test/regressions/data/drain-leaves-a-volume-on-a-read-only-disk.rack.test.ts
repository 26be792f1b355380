/**
 * The bug: the drain stopped the unit, and then refused to copy its volume, because Docker still listed the container as
 * running (`findings/docker-list-freezes-on-a-read-only-disk.sh`).
 */
import t from 'tap'
import { projectOn } from '../../scenarios/compose-fixture.ts'
import { readHostFile, startRack } from '../../scenarios/rack-fixture.ts'
import {
  dataHosts,
  directoryOf,
  onDataHosts,
  otherDataHost,
  ownerOf,
  runOn,
  waitForUser,
} from '../../scenarios/volume-fixture.ts'

t.setTimeout(600_000)

const rack = await startRack(t, { hosts: 3, cluster: { workers: dataHosts } })
const project = projectOn(rack, 'shop')
const volume = 'shop_data'

await t.test('a drain saves a plain volume from a read-only disk', async (t) => {
  await project.write(
    'compose.yaml',
    `services:
  db: {image: "busybox:jangada", restart: always, init: true, ${onDataHosts}, volumes: [data:/data], command: [sleep, "100000"]}
volumes:
  data:
`,
  )
  await project.run('jangada compose up')
  const first = await ownerOf(rack, volume)
  const second = otherDataHost(first)
  await runOn(rack, first, 'echo row >"$1/log"', await directoryOf(rack, first, volume))
  // The engine has files open for writing, so only a second mount can be made read-only.
  const makeReadOnly = 'mount --rbind "$1" "$1" && mount -o remount,bind,ro "$1"'
  await runOn(rack, first, makeReadOnly, '/var/lib/docker')
  await project.run(`timeout 120 jangada machine drain ${first} --yes`)
  await waitForUser(rack, second, volume)
  const log = `${await directoryOf(rack, second, volume)}/log`
  t.equal(await readHostFile(rack, second, log), 'row\n')
})
