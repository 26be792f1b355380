/** A Compose file could send any file of the operator to the cluster. Behind a link, the output did not even show it. */
import { mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { memoryBlobs } from '../../node/workloads/jobs/memory-blobs.ts'
import { setUpShop } from '../../tools/cli/compose/shop.ts'

const blobs = { ...memoryBlobs(), exists: async () => false }
const { compose, directory, node } = await setUpShop(t, undefined, { blobs })
const outside = path.join(realpathSync(directory), 'shop-private')
mkdirSync(outside)
writeFileSync(path.join(outside, 'key'), 'KEY=marker')
mkdirSync(path.join(directory, 'shop'))
writeFileSync(path.join(directory, 'shop/own'), 'a file of the project')
symlinkSync(outside, path.join(directory, 'shop/conf'))
symlinkSync('shop', path.join(directory, 'linked'))

function up(keys: string, declarations = '', flags = '') {
  const text = `name: shop\nservices:\n  web: {image: web, ${keys}}\n${declarations}`
  writeFileSync(path.join(directory, 'shop/compose.yaml'), text)
  return compose(`-f linked/compose.yaml up -d ${flags}`.trim())
}

await t.test(
  'nothing from outside the project is sent, and the error has the real path',
  async (t) => {
    const { revision } = node.store.store
    for (const [keys, declarations] of [
      ['volumes: ["./conf:/conf:ro"]'],
      ['volumes: ["./conf/key:/key:ro"]'],
      ['volumes: ["../shop-private:/conf:ro"]'],
      ['env_file: conf/key'],
      ['secrets: [key]', 'secrets: {key: {file: conf/key}}'],
      ['configs: [key]', 'configs: {key: {file: conf/key}}'],
      ['build: {context: conf, dockerfile_inline: FROM scratch}'],
      ['build: {dockerfile: conf/key}'],
    ] as const) {
      const { code, err } = await up(keys, declarations)
      t.match({ isRefused: code !== 0, err }, { isRefused: true, err: outside }, keys)
    }
    t.same([blobs.stored.size, node.store.store.revision], [0, revision])
  },
)

await t.test('files of the project, and those that --upload covers, are sent', async (t) => {
  t.match(await up('volumes: ["./own:/own:ro"]'), { code: 0 })
  t.match(await up('volumes: ["./conf/key:/key:ro"]', '', '--upload shop-private'), { code: 0 })
  t.equal(blobs.stored.size, 2)
})
