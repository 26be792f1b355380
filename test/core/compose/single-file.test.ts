import t from 'tap'
import { compose } from './helpers.ts'

const files = {
  '.env': 'WORD=outer',
  'more/.env': 'OWN=inner',
  'more/compose.yaml': `services:
  web:
    build: {args: [WORD]}
    env_file: [a.env, {path: ../b.env}]
    environment: [OWN, WORD, UNSET]
    depends_on: [db]
    volumes: ["./conf:/a:ro", "../../up:/b", "~/x:/c", "/srv:/d", "data:/e", {type: bind, source: conf, target: /f},
      {type: volume, source: data, target: /g}]
    secrets: [pin]
    configs: [rules]
volumes: {data: {driver_opts: {o: bind, type: none, device: ./data}}}
secrets: {pin: {file: pin.txt}}
configs: {rules: {file: ./conf}}`,
  'base/db.yaml': 'services: {db: {build: ./db, volumes: [".:/src"]}, tool: {build: {target: t}}}',
  ...Object.fromEntries(
    ['more/a.env', 'b.env', 'more/conf', 'more/pin.txt'].map((path) => [path, 'A=1']),
  ),
  ...Object.fromEntries(['more', 'base/db', '.'].map((path) => [`${path}/Dockerfile`, `#${path}`])),
}
const original = compose(
  `include: [more/compose.yaml]
services:
  db: {extends: {file: base/db.yaml, service: db}}
  tool: {extends: {file: base/db.yaml, service: tool}}`,
  { files },
)

t.test(
  'the file that "compose config" prints gives the same units, files and builds, and needs no variables',
  async (t) => {
    const printed = compose(JSON.stringify(original.singleFile()), {
      files: { ...files, '.env': '', 'more/.env': '' },
    })
    for (const name of ['web', 'db', 'tool']) {
      const inputsOf = ({ service }: typeof original) => {
        const { image, blobMounts, secrets } = service(name)
        return [image, blobMounts.map(({ source }) => source), secrets]
      }
      t.equal(printed.unitFile(name), original.unitFile(name))
      t.same(inputsOf(printed), inputsOf(original))
    }
  },
)

t.test('a list of dependencies gets the conditions that Docker Compose requires', async (t) => {
  t.match(original.singleFile(), {
    services: { web: { depends_on: { db: { condition: 'service_started' } } } },
  })
})
