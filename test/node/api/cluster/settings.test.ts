/** Cluster settings, set one by one and together. */
import t from 'tap'
import { makeNode } from '../fixture.ts'

const ceiling = 'image-gc-ceiling-percent'
const floor = 'image-gc-floor-percent'

t.test(
  'by default, images are removed when a disk is 85 % full, until it is 75 % full',
  async (t) => {
    const node = await makeNode()
    const valueOf = async (name: string): Promise<string> => {
      const { settings } = (await node.ask('GET', '/v1/settings')).value
      return settings.find((each: { name: string }) => each.name === name).value
    }
    const set = (settings: Record<string, string>) =>
      node.ask('PATCH', '/v1/settings', { settings })
    t.same([await valueOf(ceiling), await valueOf(floor)], ['85', '75'])

    const refused = await set({ [ceiling]: '70' })
    t.match(refused, { status: 400, value: { error: { code: 'JGD_BAD_REQUEST' } } })
    t.match(refused.value.error.message, /floor-percent=75 is not below .*ceiling-percent=70/)
    t.equal(await valueOf(ceiling), '85', 'nothing has changed')

    t.equal((await set({ [ceiling]: '70', [floor]: '60' })).status, 200, 'both can change at once')
    t.same([await valueOf(ceiling), await valueOf(floor)], ['70', '60'])
    t.equal((await set({ [floor]: '70' })).status, 400, 'the two cannot be equal')

    t.equal((await set({ [ceiling]: 'off' })).status, 200)
    t.equal((await set({ [floor]: '98' })).status, 200, 'without a ceiling every floor is allowed')
    t.equal((await set({ [ceiling]: '' })).status, 400)
    t.equal((await set({ [ceiling]: '', [floor]: '' })).status, 200)
    t.same([await valueOf(ceiling), await valueOf(floor)], ['85', '75'])

    for (const invalidValue of ['9', '100', '0x20', '85.5', '85%', 'on', '-1']) {
      t.equal((await set({ [ceiling]: invalidValue })).status, 400, invalidValue)
    }
  },
)

t.test('an image of the proxy is refused if its tag is older than 3.7', async (t) => {
  const node = await makeNode()
  const set = (image: string) =>
    node.ask('PATCH', '/v1/settings', { settings: { 'proxy-image': image } })
  for (const tag of ['v3.6.9', '3.6', 'v2', '2.11-alpine', 'v3.0.0@sha256:ab'])
    t.match(await set(`mirror:5000/traefik:${tag}`), { status: 400, text: 'Traefik 3.7+' }, tag)
  for (const end of [':v3.7.0', ':3.10', ':v3', ':v4.0', ':latest', '', '@sha256:2'])
    t.equal((await set(`mirror:2/traefik${end}`)).status, 200, end)
})
