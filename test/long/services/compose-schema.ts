/**
 * `npm run test:long -- compose-schema` checks the table of `test/core/compose/schema-cases.ts` against Docker Compose:
 * it has each key of the schema inside that program and no other, and the program accepts each of its projects.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { schemaCases, schemaFiles } from '../../core/compose/schema-cases.ts'
import { dockerComposePath } from '../../support/docker-compose.ts'

interface Schema {
  readonly $ref?: string
  readonly $defs?: Readonly<Record<string, Schema>>
  readonly oneOf?: readonly Schema[]
  readonly items?: Schema
  readonly properties?: Readonly<Record<string, Schema>>
  readonly patternProperties?: Readonly<Record<string, Schema>>
}

t.setTimeout(0)
const program = await dockerComposePath()

/** The program embeds the schema as indented JSON. */
function embeddedSchema(): Schema {
  const bytes = readFileSync(program)
  const start = bytes.lastIndexOf('{', bytes.indexOf('"$id": "compose_spec.json"'))
  return JSON.parse(bytes.toString('utf8', start, bytes.indexOf('\n}', start) + 2)) as Schema
}

/** The paths of all keys below `at`, in the notation of the table. */
function keysOf(root: Schema, schema: Schema | undefined, at: string): string[] {
  if (schema === undefined) return []
  const { $ref = '', oneOf = [], items, properties = {}, patternProperties = {} } = schema
  return [
    ...[root.$defs?.[path.basename($ref)], ...oneOf].flatMap((each) => keysOf(root, each, at)),
    ...keysOf(root, items, `${at}[]`),
    ...Object.values(patternProperties).flatMap((each) => keysOf(root, each, `${at}.*`)),
    ...Object.entries(properties).flatMap(([key, each]) => [
      `${at}.${key}`,
      ...keysOf(root, each, `${at}.${key}`),
    ]),
  ]
}

t.test('the table has the keys of the schema', async (t) => {
  const schema = embeddedSchema()
  const keys = new Set(
    keysOf(schema, schema, '').map((key) => key.replace('.services.*.', '').replace(/^\./, '/')),
  )
  const isBelow = (key: string, parent: string): boolean =>
    key.startsWith(parent) && !/^\w/.test(key.slice(parent.length))
  const paths = schemaCases.map((each) => each.path)
  t.comment(`${keys.size} keys, ${paths.length} cases`)
  t.same(
    [...keys].filter((key) => key !== '/services' && !paths.some((each) => isBelow(each, key))),
    [],
    'no key is missing',
  )
  t.same([...new Set(paths).difference(keys)], [], 'no key is invented')
})

t.test('Docker Compose accepts each project', async (t) => {
  const cwd = t.testdir()
  for (const [name, text] of Object.entries(schemaFiles)) {
    mkdirSync(path.dirname(path.join(cwd, name)), { recursive: true })
    writeFileSync(path.join(cwd, name), text)
  }
  const refusals = schemaCases.flatMap(({ path: key, text: input }) => {
    const args = ['-p', 'shop', '-f', '-', 'config', '--quiet']
    const { status, stderr } = spawnSync(program, args, { cwd, input, encoding: 'utf8' })
    return status === 0 ? [] : `${key}: ${stderr}`
  })
  t.same(refusals, [])
})
