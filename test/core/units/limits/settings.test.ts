/** If this fails for a new key or flag, decide what it can do to other units, and give it a row in the table. */
import { readdirSync, readFileSync } from 'node:fs'
import t from 'tap'
import { firstUnitOf, serviceNameOf } from '../../../../src/base/units/projects.ts'
import { findKeyWithoutPermission } from '../../../../src/core/compose/limited-keys.ts'
import type { Mapping, Value } from '../../../../src/core/compose/values.ts'
import { findLimitProblem, patternsOfServices } from '../../../../src/core/trust/token-limits.ts'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'
import { allFlags } from '../../../../src/core/units/docker/flags.ts'
import {
  rowsOf,
  type SettingRow,
  settingRows,
  settingsOf,
} from '../../../../src/core/units/limits/settings.ts'
import { usesOfContainer } from '../../../../src/core/units/limits/uses.ts'
import { privilegedSettings } from '../../../../src/core/units/privileged-settings.ts'
import { ignoredKeys, oldKeyNames } from '../../../../src/core/units/sections/ignored-keys.ts'
import { jobKeys, jobSection } from '../../../../src/core/units/sections/job-instance.ts'
import { acceptedKeys } from '../../../../src/core/units/sections/keys.ts'
import { compose } from '../../compose/helpers.ts'
import { schemaCases, schemaFiles } from '../../compose/schema-cases.ts'

const listed = (kind: 'keys' | 'flags' | 'compose'): string[] =>
  settingRows.flatMap((row) => settingsOf(row, kind)).toSorted()

t.test('each key of unit files has exactly one row', async (t) => {
  const keys = [acceptedKeys, ignoredKeys, { [jobSection]: jobKeys }].flatMap((sections) =>
    Object.entries(sections).flatMap(([section, all]) => all.map((key) => `${section}.${key}`)),
  )
  t.same(listed('keys'), [...keys, ...Object.keys(oldKeyNames)].toSorted())
})

t.test('each flag of "docker run" has exactly one row', async (t) => {
  t.same(listed('flags'), allFlags.map(({ name }) => name).toSorted())
})

const paths = listed('compose')

/** The row of the path, or of the first path below it, or of the key that stands for everything below itself. */
function composeRowOf(schemaPath: string): SettingRow | undefined {
  const path = schemaPath.replaceAll('[]', '')
  const found = paths.find(
    (each) => each === path || each.startsWith(`${path}.`) || path.startsWith(`${each}.`),
  )
  return rowsOf('compose').get(found ?? '')
}

t.test(
  "each key of Compose's schema, and each of Jangada's own, has exactly one row",
  async (t) => {
    t.same(paths, [...new Set(paths)])
    t.same(
      schemaCases.map(({ path }) => path).filter((path) => composeRowOf(path) === undefined),
      [],
    )
    const directory = new URL('../../../../src/core/compose/', import.meta.url)
    const source = readdirSync(directory, { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.ts'))
      .map((name) => readFileSync(new URL(name, directory), 'utf8'))
      .join('\n')
    const extensions = new Set(source.match(/(?<=')x-[a-z][a-z-]*(?=')/g))
    t.ok(extensions.has('x-hosts'))
    t.same([...extensions.difference(new Set(paths.flatMap((path) => path.split(/[./]/))))], [])
  },
)

/** Whether the token for the project could deploy the file. */
function isAllowed(text: string): boolean {
  const { plan, unitFile } = compose(text, { files: schemaFiles })
  const units = patternsOfServices(plan.services.map((each) => serviceNameOf(plan.name, each)))
  return plan.services.every((service) => {
    const parsed = parseContainerUnit(firstUnitOf(plan.name, service), unitFile(service.name))
    const uses = parsed.ok ? usesOfContainer(parsed) : undefined
    if (!parsed.ok || uses === undefined || privilegedSettings(parsed).length > 0) return false
    return findLimitProblem({ project: plan.name, units }, uses) === undefined
  })
}

t.test('a key of Compose that is open to all becomes only settings that are too', async (t) => {
  const open = schemaCases.filter(({ path, outcome }) => {
    const row = composeRowOf(path)
    return outcome !== 'isRefused' && row?.who === 'all' && row.only === undefined
  })
  t.ok(open.length > 100)
  t.same(
    open.filter(({ text }) => !isAllowed(text)).map(({ path }) => path),
    [],
  )
})

const at = { file: 'compose.yaml', line: 1, directory: '/' }
function valueOf(data: unknown): Value {
  if (Array.isArray(data)) return { kind: 'list', at, items: data.map(valueOf) }
  if (typeof data !== 'object' || data === null) return { kind: 'scalar', at, text: String(data) }
  const entries = Object.entries(data).map(([key, each]) => [key, valueOf(each)] as const)
  return { kind: 'mapping', at, entries: new Map(entries) }
}
const refusalOf = (file: unknown): string | undefined =>
  findKeyWithoutPermission(valueOf(file) as Mapping)?.reason

t.test('a key of Compose without a row is refused, at any depth', async (t) => {
  for (const file of [
    { novel: 1 },
    { volumes: { data: { novel: 1 } } },
    { services: { web: { novel: 1 } } },
    { services: { web: { deploy: { placement: { novel: 1 } } } } },
    { services: { web: { ports: ['80', { novel: 1 }] } } },
  ])
    t.match(refusalOf(file), /novel/, JSON.stringify(file))
  const web = { environment: { novel: 1 }, networks: { novel: {} }, 'x-novel': { a: 1 } }
  t.equal(refusalOf({ services: { novel: web }, 'x-anchors': web }), undefined)
})

t.test("no key of Compose's schema that works is refused for lack of a row", async (t) => {
  const refused = schemaCases.filter(({ outcome, text }) => {
    return outcome !== 'isRefused' && refusalOf(compose(text, { files: schemaFiles }).singleFile())
  })
  t.same(
    refused.map(({ path }) => path),
    [],
  )
})
