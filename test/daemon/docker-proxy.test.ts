import { once } from 'node:events'
import http from 'node:http'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import type { HostUnitOwner } from '../../src/base/units/host-units.ts'
import { type Generation, unitName } from '../../src/base/ids.ts'
import { writeLabels } from '../../src/core/reconcile/labels.ts'
import { dockerProxy } from '../../src/daemon/docker-proxy.ts'

const owner: HostUnitOwner = { clusterId: 'c', hash: 'h', systemdRequires: [] }
const fenced: HostUnitOwner = { ...owner, fence: { id: 'f00', graceMs: 0 } }

const Labels = writeLabels({
  ...{
    clusterId: 'c',
    unit: unitName('web.service'),
    generation: 7 as Generation,
    hash: 'h',
    bootId: 'b',
    restarts: 0,
  },
  stop: { before: [], signal: undefined, graceMs: 0 },
})
/** The first container has the labels from its image only. */
const namedWeb = [
  { Id: '1', Names: ['/impostor'], Labels },
  { Id: '2', Names: ['/a/link', '/jangada-web-7'], Labels },
]

/** Starts a proxy before a server that echoes each body, and that knows the containers `inside` and `outside`. */
async function startProxy(t: Test, caller: HostUnitOwner | undefined) {
  const directory = await mkdtemp(path.join(tmpdir(), 'proxy-'))
  const [engineSocket, socketPath] = [path.join(directory, 'engine'), path.join(directory, 'proxy')]
  const engine = http.createServer((request, response) => {
    const CgroupParent = request.url?.includes('inside') ? 'jangada-f00.slice' : ''
    if (request.url?.includes('filters') === true)
      response.end(request.url.includes('web') ? JSON.stringify(namedWeb) : '[]')
    else if (request.url?.includes('/kill') === true) response.end(request.url)
    else if (request.method === 'GET')
      response.end(JSON.stringify({ HostConfig: { CgroupParent } }))
    else request.pipe(response)
  })
  const proxy = dockerProxy({
    engineSocket,
    unitOf: () => caller && { name: 'a.service', owner: caller },
  })
  await Promise.all([
    once(engine.listen(engineSocket), 'listening'),
    once(proxy.listen(socketPath), 'listening'),
  ])
  t.teardown(async () => {
    for (const server of [proxy, engine]) server.close().closeAllConnections()
    await rm(directory, { recursive: true })
  })
  return async (url: string, body = ''): Promise<string> => {
    const request = http.request({ socketPath, agent: false, method: 'POST', path: url }).end(body)
    const [response] = (await once(request, 'response')) as [http.IncomingMessage]
    return `${response.statusCode} ${await text(response)}`
  }
}

t.test('a new container gets the labels of its unit, and keeps its large numbers', async (t) => {
  const post = await startProxy(t, owner)
  const response = await post(
    '/v1.41/containers/create?name=x',
    '{"Labels":{"a":"b"},"HostConfig":{"Memory":9223372036854775807}}',
  )
  t.match(
    response,
    '"Labels":{"a":"b","jangada.kind":"unit","jangada.cluster":"c","jangada.host-unit":"a.service"}',
  )
  t.match(response, '"HostConfig":{"Memory":9223372036854775807}')
  t.equal(await post('/v1.41/containers/outside/start', 'as it is'), '200 as it is')
})

t.test('a fenced unit creates and starts containers only in its slice', async (t) => {
  const post = await startProxy(t, fenced)
  const response = await post(
    '/containers/create',
    '{"HostConfig":{"RestartPolicy":{"Name":"always"}}}',
  )
  t.match(
    response,
    '"HostConfig":{"RestartPolicy":{"Name":"no"},"CgroupParent":"jangada-f00.slice"}',
  )
  t.equal(await post('/v1.41/containers/inside/start'), '200 ')
  t.match(
    await post('/v1.41/containers/outside/restart?t=1'),
    /^502 .*outside was created without Fencing=stop/,
  )
})

t.test('the container of a container unit is found by its --name', async (t) => {
  const post = await startProxy(t, owner)
  t.equal(
    await post('/v1.41/containers/web/kill?signal=1'),
    '200 /v1.41/containers/jangada-web-7/kill?signal=1',
  )
  const HostConfig = {
    Links: ['web', 'db:sql'],
    VolumesFrom: ['web:ro'],
    NetworkMode: 'container:web',
  }
  t.match(
    await post('/containers/create', JSON.stringify({ HostConfig })),
    '{"Links":["jangada-web-7:web","db:sql"],"VolumesFrom":["jangada-web-7:ro"],"NetworkMode":"container:jangada-web-7"}',
  )
})

t.test('a process outside of host units creates no container', async (t) => {
  const post = await startProxy(t, undefined)
  t.match(await post('/containers/create', '{}'), /^502 .*belongs to no host unit/)
})
