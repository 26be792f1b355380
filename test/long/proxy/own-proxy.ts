/**
 * Runs the guide's nginx behind the cluster's proxy. It needs `micromamba`.
 *
 *     npm run test:long -- own-proxy      (as root)
 */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { projectOn } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { importProxyImage } from '../machines/https-site.ts'
import { loadStandIns } from '../stand-ins/table.ts'

t.setTimeout(1_800_000)
const guide = readFileSync(new URL('../../../docs/how-to/host-names.md', import.meta.url), 'utf8')
const [file = ''] = /services:\n {2}front:[^`]*/.exec(guide) ?? []
const rack = await startRack(t, { hosts: 1, cluster: {} })

await t.test('it passes requests on, and limits a burst without a 5xx', async (t) => {
  await importProxyImage(rack, ['n1'])
  await loadStandIns(rack, ['nginx:1.28'])
  const site = projectOn(rack, 'site')
  await site.write('compose.yaml', file)
  await site.run('jangada compose up')
  const curl = `curl -sk --no-progress-meter --noproxy '*' --resolve example.com:443:${rack.host('n1').address}`
  t.equal(await site.run(`${curl} -f --retry 6 --retry-all-errors https://example.com/`), 'Hello\n')
  const burst =
    "-Z --parallel-max 200 -o /dev/null -w '%{http_code} ' 'https://example.com/?[1-200]'"
  const statuses = (await site.run(`${curl} ${burst}`)).trim().split(' ')
  t.same([...new Set(statuses)].toSorted(), ['200', '429'])
})
