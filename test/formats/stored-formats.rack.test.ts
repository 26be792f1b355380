/**
 * This build reads what each release has stored. `VERSION.tar.gz` has a state directory, a snapshot and a backup of one small
 * cluster. Its keys belong to no other cluster. `UPDATE_TESTDATA=1` writes the archive of the version in `package.json`.
 */
import { execFileSync } from 'node:child_process'
import { globSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import manifest from '../../package.json' with { type: 'json' }
import { clusterStateDir, nodeService, startNode } from '../../rack/cluster.ts'
import type { Rack } from '../../rack/rack.ts'
import { restoredKinds } from '../../src/core/records/restored-kinds.ts'
import { readSnapshotFile } from '../../src/tools/offline/snapshot-file.ts'
import { outsideDirectory, passphrase } from '../scenarios/burning-site.ts'
import { pageAt, projectOn, serviceDefaults } from '../scenarios/compose-fixture.ts'
import { startRack } from '../scenarios/rack-fixture.ts'

t.setTimeout(900_000)
const options = { timeout: 300_000 }

/** The page shows the revision, an uploaded file, a secret and the volume's data. */
const composeFile = `services:
  web: {${serviceDefaults}, restart: always, ports: ["8080:80"], secrets: [password],
    volumes: ["./motto:/motto:ro", "data:/data"],
    command: "sh -c 'echo \${REVISION} $$(cat /motto /run/secrets/password /data/*) >/tmp/index.html; exec httpd -fp 80 -h /tmp'"}
volumes: {data: {}}
secrets: {password: {file: password}}`

const writeOrder = `docker run --rm --network none -v shop_data:/data busybox:jangada sh -c 'echo order >/data/orders'`

function run(rack: Rack, ...lines: string[]): Promise<string> {
  const script = ['sh', '-ec', lines.join('\n')]
  return rack.sh('n1', script, { input: passphrase, timeoutMs: 200_000 })
}

async function writeArchive(t: Test): Promise<void> {
  const directory = outsideDirectory(t)
  const rack = await startRack(t, { hosts: 1, cluster: {} })
  const shop = projectOn(rack, 'shop')
  await shop.write('compose.yaml', composeFile)
  await shop.write('motto', 'uploaded\n')
  await shop.write('password', 'sesame\n')
  await shop.write(
    'report.service',
    '[Service]\nExecStart=/usr/bin/docker run busybox:jangada true\n',
  )
  await shop.run(writeOrder)
  await shop.run('REVISION=first jangada compose up')
  await shop.run('REVISION=second jangada compose up')
  await shop.run('jangada job start report.service --name once')
  await shop.run('jangada job schedule add report.service --cron @yearly')
  await run(
    rack,
    'jangada backup add /mnt/backup',
    'jangada kv set colour blue',
    'jangada token add alice --scope read --ttl 7000d',
    'echo http://127.0.0.1:9/ | jangada alert receiver add pager --type webhook',
    'jangada backup run',
    `jangada cluster snapshot save ${directory}/snapshot`,
  )
  await rack.stopService('n1', nodeService)
  await run(
    rack,
    `cp -a /mnt/backup ${directory}/backup`,
    `cp -a ${clusterStateDir}/. ${directory}/state`,
  )
  const archive = path.join(import.meta.dirname, `${manifest.version}.tar.gz`)
  execFileSync('tar', ['-czSf', archive, '-C', directory, 'state', 'snapshot', 'backup'])
}

async function checkCluster(t: Test, rack: Rack): Promise<void> {
  const url = `http://${rack.host('n1').address}:8080/`
  t.equal(await pageAt(rack, 'n1', url, /second/), 'second uploaded sesame order\n')
  t.match(await run(rack, 'jangada kv get colour'), 'blue')
  t.match(await run(rack, 'jangada token ls'), 'alice')
  t.match(await run(rack, 'jangada job schedule ls'), 'report')
  t.match(await run(rack, 'jangada alert receiver ls'), 'pager')
  await run(rack, 'jangada compose -p shop rollback')
  t.equal(await pageAt(rack, 'n1', url, /first/), 'first uploaded sesame order\n')
}

if (process.env['UPDATE_TESTDATA'] === '1') await t.test('write the archive', options, writeArchive)

const archives = globSync('*.tar.gz', { cwd: import.meta.dirname })
t.ok(archives.includes(`${manifest.version}.tar.gz`), 'this version has an archive')

for (const archive of archives) {
  const directory = outsideDirectory(t)
  execFileSync('tar', ['-xf', path.join(import.meta.dirname, archive), '-C', directory])

  // A node skips a record that it cannot read, so the tests below would miss most of them.
  await t.test(`${archive}: every record is read`, async (t) => {
    const { store } = await readSnapshotFile(`${directory}/snapshot`)
    const outcome = store.range({ key: '/jangada/', rangeEnd: '/jangada0' })
    const items = outcome.kind === 'range' ? outcome.result.items : []
    const kinds = Object.values(restoredKinds).flat()
    const unread = items.filter(
      (item) => !kinds.some((kind) => item.key.startsWith(kind.prefix) && kind.read(item)),
    )
    t.not(items.length, 0)
    t.same(
      unread.map(({ key }) => key),
      [],
    )
  })

  await t.test(`${archive}: a node starts from the state directory`, options, async (t) => {
    const rack = await startRack(t, { hosts: 1 })
    await run(rack, `cp -a ${directory}/state/. ${clusterStateDir}`, writeOrder)
    await run(rack, 'jangada machine accept-hardware')
    await startNode(rack, 'n1')
    await checkCluster(t, rack)
  })

  await t.test(`${archive}: a new cluster restores the backup`, options, async (t) => {
    const rack = await startRack(t, { hosts: 1, cluster: {} })
    await run(rack, `jangada backup restore ${directory}/backup --all`)
    await checkCluster(t, rack)
  })
}
