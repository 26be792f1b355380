/** The OpenAPI document, and the client that is generated from it. `test/node/api/api.rack.test.ts` checks real responses. */
import { readFileSync } from 'node:fs'
import { Validator } from '@seriousme/openapi-schema-validator'
import t from 'tap'
import * as Type from 'typebox'
import { utf8 } from '../../src/base/encoding/bytes.ts'
import type { MachinesResponse } from '../../src/node/api/response-schemas.ts'
import type { StatusReport } from '../../src/node/api/status/response-schemas.ts'
import type { UpgradeResponse } from '../../src/node/api/operation-response-schemas.ts'
import type * as generated from '../../src/tools/cli/generated/api.ts'
import { Components } from '../../src/node/api/openapi/components.ts'
import { makeNode } from '../node/api/fixture.ts'
import { readSources } from '../tidy/source.ts'
import { CheckedApi, operationsOf } from './checked-api.ts'
import { clientFile, clientSourceOf, readDocument } from './client-source.ts'

t.setTimeout(300_000)

t.test('the document is valid OpenAPI 3.1, and every reference has a target', async (t) => {
  const validator = new Validator()
  t.same(await validator.validate({ ...(await readDocument()) }), { valid: true })
  t.equal(validator.version, '3.1')
  t.doesNotThrow(() => validator.resolveRefs())
})

t.test('every port serves the same document without a credential', async (t) => {
  const { ask } = await makeNode()
  const { text } = await ask('GET', '/openapi.json')
  for (const listener of ['plain', 'tls'] as const) {
    const response = await ask('GET', '/openapi.json', undefined, { listener })
    t.ok(response.status === 200 && response.text === text, listener)
  }
})

t.test('the document has every route of the API, and no dashboard pages', async (t) => {
  const { api } = await makeNode()
  const operations = operationsOf(await readDocument())
  const isApi = (url: string): boolean =>
    /^\/(v1\/|fleet\/|(health|status|metrics|openapi\.json)$)/.test(url)
  const routes = api.groups.flatMap(({ prefix, routes: all }) =>
    all.flatMap(({ method, url }) => (isApi(prefix + url) ? `${method} ${prefix}${url}` : [])),
  )
  t.same(
    operations
      .map(({ method, path }) => `${method} ${path.replaceAll(/\{(\w+)\}/g, ':$1')}`)
      .toSorted(),
    routes.toSorted(),
  )
  const ids = operations.map(({ operationId }) => operationId)
  t.same(
    ids.filter((id, at) => ids.indexOf(id) !== at),
    [],
    'operation ids are unique',
  )
  const undescribed = operations.flatMap(({ operationId, parameters }) =>
    parameters.flatMap(({ name, description }) => (description ? [] : `${operationId}: ${name}`)),
  )
  t.same(undescribed, [], 'every parameter has a description')
})

t.test('an operation states its scope, its parameters and its responses', async (t) => {
  const { paths } = await readDocument()
  const json = (name: string) => ({
    content: { 'application/json': { schema: { $ref: `#/components/schemas/${name}` } } },
  })
  t.has(paths['/v1/secrets/{name}']?.['delete'], {
    operationId: 'deleteSecret',
    security: [{ token: ['admin'] }],
    parameters: [
      { name: 'name', in: 'path', required: true },
      { name: 'force', in: 'query', required: false, schema: { default: false } },
    ],
    responses: { 200: json('Removed'), default: json('ErrorResponse') },
  })
  t.has(paths['/fleet/v1/units']?.['get']?.responses, { default: json('FleetErrorResponse') })
  t.same(paths['/health']?.['get']?.security, [])
})

t.test('two different schemas cannot have the same name', async (t) => {
  const components = new Components()
  components.convert(Type.String({ title: 'Name' }))
  t.throws(() => components.convert(Type.Integer({ title: 'Name' })), /the title Name/)
})

t.test('CheckedApi rejects responses that differ from the OpenAPI document', async (t) => {
  const document = await readDocument()
  const answering = (text: string, contentType = 'application/json', status = 200) =>
    new CheckedApi(document, async () => ({ status, contentType, chunks: [utf8(text)] }))
  const leases = (lease: string) =>
    answering(`{"more":false,"leases":[{"id":"a",${lease}}]}`).call('listKvLeases')
  await t.resolves(leases('"ttlMs":1,"keys":0'))
  await t.rejects(leases('"ttlMs":1,"keys":0,"more":1'), /must NOT have additional properties/)
  await t.rejects(leases('"ttlMs":1'), /must have required property 'keys'/)
  await t.rejects(leases('"ttlMs":"1","keys":0'), /ttlMs must be integer/)
  await t.rejects(answering('{}', 'application/json', 201).call('getNode'), /not in the document/)
  await t.rejects(answering('', 'text/plain').call('getNode'), /not in the document/)
  const event = answering('event: progress\ndata: {"revision":1,"more":1}\n\n', 'text/event-stream')
  await t.rejects(event.call('watchKeys'), /must NOT have additional properties/)
  t.ok(event.operationsWithoutSuccess.includes('watchKeys'))
})

/**
 * A compile-time check that the handlers' response types are assignable to the generated client types. It is needed
 * because, for some schemas, the generator silently drops `null` from the type of a nullable field.
 */
type Accepts<Generated, Body extends Generated> = Body
export type CheckedResponses = [
  Accepts<generated.StatusReport, StatusReport>,
  Accepts<generated.MachinesResponse, MachinesResponse>,
  Accepts<generated.UpgradeResponse, UpgradeResponse>,
]

t.test("the CLI's client is up to date", async (t) => {
  const source = await clientSourceOf(await readDocument())
  t.ok(source === readFileSync(clientFile, 'utf8'), 'if this fails, run "npm run generate"')
})

t.test('in the CLI, only the generated client contains API paths', async (t) => {
  const found = readSources('src/tools/cli', '.ts').filter(
    ({ path, text }) =>
      !path.includes('/generated/') && /[(=?:,]\s*['`]\/(v1\/|status\b)/.test(text),
  )
  t.same(
    found.map(({ path }) => path),
    [],
  )
})
