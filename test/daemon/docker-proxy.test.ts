import { once } from 'node:events'
import http from 'node:http'
import net from 'node:net'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Duplex } from 'node:stream'
import { text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import type { HostUnitOwner } from '../../src/base/units/host-units.ts'
import { type Generation, unitName } from '../../src/base/ids.ts'
import { engineNameOf, hostUnitOf, writeLabels } from '../../src/core/reconcile/labels.ts'
import { dockerProxy } from '../../src/daemon/docker-proxy.ts'

const owner: HostUnitOwner = { clusterId: 'c', hash: 'h', systemdRequires: [] }
const fenced: HostUnitOwner = { ...owner, fence: { id: 'f00', timeoutMs: 2000, graceMs: 0 } }

const Labels = writeLabels({
  clusterId: 'c',
  unit: unitName('web.service'),
  generation: 7 as Generation,
  hash: 'h',
  bootId: 'b',
  restarts: 0,
  stop: { before: [], signal: undefined, graceMs: 0 },
})
const web = engineNameOf('web.service', 7 as Generation)
/** The first container is an impostor: it has inherited the unit's labels from its image. */
const namedWeb = [
  { Id: '1', Names: ['/impostor'], Labels },
  { Id: '2', Names: ['/a/link', `/${web}`], Labels },
]

/** An engine that echoes each body. Its container `inside` is in the fenced unit's slice, and `outside` is not. */
const echoEngine: http.RequestListener = (request, response) => {
  const CgroupParent = request.url?.includes('inside') ? 'jangada-f00.slice' : ''
  if (request.url?.includes('filters') === true)
    response.end(request.url.includes('web') ? JSON.stringify(namedWeb) : '[]')
  else if (request.url === '/images/a/db:1/json') response.end('{"Id":"sha256:db"}')
  else if (request.url?.includes('/kill') === true) response.end(request.url)
  else if (request.method === 'GET') response.end(JSON.stringify({ HostConfig: { CgroupParent } }))
  else request.pipe(response)
}

/** Resolves with the path of the proxy's socket, and both servers. */
async function listen(t: Test, caller: HostUnitOwner | undefined, onRequest: http.RequestListener) {
  const directory = await mkdtemp(path.join(tmpdir(), 'proxy-'))
  const engineSocket = path.join(directory, 'engine')
  const socketPath = path.join(directory, 'proxy')
  const engine = http.createServer(onRequest)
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
  return { socketPath, engine, proxy }
}

async function responseTo(request: http.ClientRequest): Promise<string> {
  const [response] = (await once(request, 'response')) as [http.IncomingMessage]
  return `${response.statusCode} ${await text(response)}`
}

/** Starts a proxy in front of `echoEngine`, and resolves with a function that sends it a POST request. */
async function startProxy(t: Test, caller: HostUnitOwner | undefined) {
  const { socketPath } = await listen(t, caller, echoEngine)
  return (url: string, body = ''): Promise<string> =>
    responseTo(http.request({ socketPath, agent: false, method: 'POST', path: url }).end(body))
}

t.test('the proxy adds the labels of the unit, and does not round 64-bit integers', async (t) => {
  const post = await startProxy(t, owner)
  const response = await post(
    '/v1.41/containers/create?name=x',
    '{"Labels":{"a":"b"},"HostConfig":{"Memory":9223372036854775807}}',
  )
  t.match(
    response,
    '"Labels":{"a":"b","jangada.kind":"unit","jangada.cluster":"c","jangada.host-unit-image":"","jangada.host-unit":"a.service"}',
  )
  t.match(response, '"HostConfig":{"Memory":9223372036854775807}')
  t.equal(await post('/v1.41/containers/outside/start', 'as it is'), '200 as it is')
})

t.test(
  'a container that inherits the labels through "docker commit" has no host unit',
  async (t) => {
    const post = await startProxy(t, owner)
    const response = await post('/containers/create', '{"Image":"a/db:1"}')
    const { Labels: labels } = JSON.parse(response.slice('200 '.length)) as {
      Labels: typeof Labels
    }
    const unitWith = (imageDigest: string) =>
      hostUnitOf({ id: '1', name: 'db', labels, imageDigest })
    t.equal(unitWith('sha256:db')?.unit, 'a.service')
    t.equal(unitWith('sha256:committed'), undefined)
  },
)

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
    `200 /v1.41/containers/${web}/kill?signal=1`,
  )
  const HostConfig = {
    Links: ['web', 'db:sql'],
    VolumesFrom: ['web:ro'],
    NetworkMode: 'container:web',
  }
  t.match(
    await post('/containers/create', JSON.stringify({ HostConfig })),
    `{"Links":["${web}:web","db:sql"],"VolumesFrom":["${web}:ro"],"NetworkMode":"container:${web}"}`,
  )
})

t.test('a process that belongs to no host unit cannot create a container', async (t) => {
  const post = await startProxy(t, undefined)
  t.match(await post('/containers/create', '{}'), /^502 .*belongs to no host unit/)
})

t.test('the proxy forwards a response that the engine sends before the request ends', async (t) => {
  const { socketPath } = await listen(t, owner, ({ socket, headers }) => {
    // dockerd responds as soon as the JSON is complete.
    // The last byte of the body, a newline, reaches the proxy before that response does.
    client.write('\n', () => {
      socket.write('HTTP/1.1 201 Created\r\nContent-Length: 2\r\n\r\n{}')
      if (headers.connection === 'close') socket.destroy()
    })
  })
  // Docker's client sends no `Connection` header.
  const client = net.connect(socketPath).setEncoding('utf8')
  t.teardown(() => void client.destroy())
  client.write('POST /exec/1/start HTTP/1.1\r\nHost: docker\r\nContent-Length: 3\r\n\r\n{}')
  t.match(await once(client, 'data'), [/^HTTP\/1.1 201 /])
})

const upgradeHead =
  'POST /exec/1/start HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n'
const upgrades = {
  'no body': { parts: [`${upgradeHead}\r\nin`], body: '' },
  'a body': { parts: [`${upgradeHead}Content-Length: 2\r\n\r\n{}in`], body: '{}' },
  'a late body': { parts: [`${upgradeHead}Content-Length: 2\r\n\r\n{`, '}in'], body: '{}' },
  'a chunked body': {
    parts: [`${upgradeHead}Transfer-Encoding: chunked\r\n\r\n`, '2\r\n{}\r\n0\r\n\r\nin'],
    body: '{}',
  },
}

for (const [name, { parts, body }] of Object.entries(upgrades)) {
  t.test(
    `an upgrade with ${name} reaches the engine, and so does the input after it`,
    async (t) => {
      const { socketPath, engine, proxy } = await listen(t, owner, echoEngine)
      const respond = async (request: http.IncomingMessage, stream: Duplex, head: Buffer) => {
        const received = { body: await text(request), input: String(head) }
        stream.on('data', (input) => (received.input += String(input)))
        // Like `docker exec -i sort`, it answers after its input has ended.
        stream.once('end', () => stream.end(JSON.stringify(received)))
      }
      engine.on('upgrade', (...args) => void respond(...args))
      const client = net.connect(socketPath)
      client.write(parts[0]!)
      await once(proxy, 'upgrade')
      client.end(`${parts[1] ?? ''}put`)
      t.equal(await text(client), JSON.stringify({ body, input: 'input' }))
    },
  )
}
