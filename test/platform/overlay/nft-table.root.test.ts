/** A table in a real kernel, beside an operator who saves and loads rulesets. */
import { execFileSync } from 'node:child_process'
import t from 'tap'
import { NftTable } from '../../../src/platform/overlay/nft-table.ts'
import { makeNamespace } from '../../node/boot/namespaces.ts'

const namespace = makeNamespace(t)
const nft = async (args: string, input = ''): Promise<string> =>
  execFileSync('ip', ['netns', 'exec', namespace, 'nft', ...args.split(' ')], {
    input,
    encoding: 'utf8',
    stdio: 'pipe',
  })

const rules = (tcpPort: number, udpPort = 1) => ({
  frame: 'chain guard { type filter hook forward priority 0; drop; }',
  chains: new Map([
    ['first', `tcp dport ${tcpPort} accept`],
    ['second', `udp dport ${udpPort} accept`],
  ]),
})

await t.test('a saved ruleset is not taken for the current rules', async (t) => {
  for (const start of ['flush ruleset', '']) {
    for (const changes of [0, 1, 20]) {
      const table = new NftTable('ip jangada', nft)
      await table.apply(rules(80))
      const saved = await nft('list ruleset')
      await table.apply(rules(81))
      await nft('-f -', `${start}\n${saved}`)
      for (let count = 0; count < changes; count += 1) await table.apply(rules(81, count + 2))
      if (!(await table.isIntact())) await table.apply()
      const ports = (await nft('list ruleset')).match(/(?<=tcp dport )\d+/g)
      t.same(ports, ['81'], `"${start}", and ${changes} changes before the check`)
    }
  }
})

await t.test('its own changes neither replace a table nor let it grow', async (t) => {
  const table = new NftTable('ip jangada', nft)
  const list = async () => (await nft('--handle list ruleset')).split('\n')
  await table.apply(rules(80))
  const before = await list()
  for (let port = 1; port <= 32; port += 1) await table.apply(rules(port))
  const after = await list()
  t.same([after[0], after.length], [before[0], before.length])
  t.ok(await table.isIntact())
  await nft('flush table ip jangada')
  await table.apply(rules(80))
  t.notOk(await table.isIntact(), 'a change does not hide a flush')
})
