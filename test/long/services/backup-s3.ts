/** Backups to a real S3 server, with the newest restic. The site burns down, and the real proxy serves the new one. */
import { mkdirSync } from 'node:fs'
import t from 'tap'
import { until } from '../../../rack/until.ts'
import * as sites from '../../scenarios/burning-site.ts'
import { condaPrograms, prepareS3 } from '../../support/backup-servers.ts'
import { importProxyImage } from '../machines/https-site.ts'

t.setTimeout(1_800_000)
const options = { timeout: 900_000 }
const outside = sites.outsideDirectory(t)
mkdirSync(`${outside}/s3`)
const { command, s3 } = await prepareS3(`${outside}/s3`, '10.77.0.3')
const keys = `export AWS_ACCESS_KEY_ID=${s3.keyId} AWS_SECRET_ACCESS_KEY=${s3.secretKey}`
const target = `s3://backups/shop --s3-endpoint ${s3.endpoint}`

/** The server's files are outside the rack. Only its process runs on a host. */
async function startSite(test: Parameters<typeof sites.startSite>[0]): Promise<sites.Site> {
  const site = await sites.startSite(test, 3, importProxyImage)
  const { rack } = site
  await rack.sh('n3', ['systemd-run', '--unit', 's3', ...command])
  const link = ['ln', '-s', `${await condaPrograms()}/restic`, '/usr/local/bin']
  for (const { name } of rack.spec.hosts) await rack.sh(name, link)
  const wait = { what: 'the S3 server answers', timeoutMs: 120_000, pollMs: 500 }
  await until(rack.clock, wait, async () => {
    const { code } = await rack.exec('n1', ['curl', '-s', s3.endpoint])
    return code === 0 || undefined
  })
  return site
}

await t.test('the first site makes backups', options, async (t) => {
  const site = await startSite(t)
  await sites.deployShop(site, outside)
  const wrongKey = site.run(`${keys}x; jangada backup add ${target}`)
  await t.rejects(wrongKey, /JGD_BACKUP_TARGET/)
  await site.run(`${keys}; jangada backup add ${target} --keep-last 1`)
  for (const order of ['first', 'second']) {
    await sites.addOrder(site, order)
    t.notMatch(await site.run('jangada backup run'), /not removed/)
  }
  t.equal(await site.run('jangada backup ls --no-legend --fields state'), 'complete\n')
  t.match(await site.run('jangada backup verify'), /is intact/)
  await site.rack.sh('n3', ['systemctl', 'stop', 's3'])
})

await t.test('the second site gets everything', options, async (t) => {
  const site = await startSite(t)
  const restore = `jangada backup restore ${target} --all`
  await t.rejects(site.run(`${keys}; echo wrong | ${restore}`), /JGD_BACKUP_PASSPHRASE/)
  await site.run(`${keys}; ${restore}`)
  await sites.waitForShop(site, outside, 'first', 'second')
})
