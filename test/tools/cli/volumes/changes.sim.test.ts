/** The commands that carry the data of volumes, in a simulated cluster. `testdata` has what they print. */
import { once } from 'node:events'
import { mkdtempDisposableSync, readdirSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t from 'tap'
import { fromUtf8 } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import { request, requestFrom, startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import { begin, operationOf, ownerOf, setOf } from '../../../sim/helpers/volume-helpers.ts'
import { standbysOf, startVolumeCluster, startWriter } from '../../../sim/helpers/volume-helpers.ts'
import { until, untilCopied, untilPhase, writerFile } from '../../../sim/helpers/volume-helpers.ts'
import { archiveOf, linesOf } from '../../../sim/ports/engine/volume-store.ts'
import { pipedTerminal } from '../fixture.ts'
import { runWithBrokenOutput } from '../program.ts'
import { jangada, simulatedEnvironment, withOutage } from '../simulated-environment.ts'

t.setTimeout(300_000)

const piped = (lines: readonly string[]) => ({
  terminal: pipedTerminal(fromUtf8(archiveOf(lines))),
})
const typed = (text: string) => ({
  isErrorTty: true,
  terminal: pipedTerminal(text, { isInputTty: true }),
})
const contentOf = (cluster: SimulatedCluster, volume: string) =>
  ownerOf(cluster, volume)?.engine.volumes.read(volume)
const untilIdle = (cluster: SimulatedCluster) =>
  until(cluster, 'all operations have ended', () =>
    cluster.records.volumeOperations.values.every(({ phase }) => /done|failed/.test(phase)),
  )

t.test('archives pass between any node and any machine, also restricted workers', async (t) => {
  const cluster = await startVolumeCluster(4, 1)
  const [first, , , worker] = cluster.machines
  t.match(await jangada(cluster, 'volume import data -', piped(['a'])), { code: 0 })
  for (const owner of [first!, worker!]) {
    await jangada(cluster, `volume move data ${owner.name}`)
    t.equal(ownerOf(cluster), owner)
    for (const via of [first!, worker!]) {
      const node = simulatedEnvironment(cluster, via)
      const lines = [owner.name, via.name]
      const imported = await jangada(cluster, 'volume import data -', { ...node, ...piped(lines) })
      t.match(imported, { code: 0, out: `Volume data is imported on ${owner.name}` })
      t.same(contentOf(cluster, 'data'), lines)
      const { code, out } = await jangada(cluster, 'volume export data -', node)
      t.same([code, JSON.parse(out)], [0, lines])
    }
  }
  const { out } = await jangada(cluster, 'volumes')
  t.match(out, /^m4: old data of volume data is in \/var/m)
})

t.test('an export whose output cannot be written fails with the cause', async (t) => {
  using directory = mkdtempDisposableSync(path.join(tmpdir(), 'jangada-export-'))
  // One body serves as the plan and as the operation. The archive never ends.
  const ready = { id: 'a', kind: 'export', phase: 'ready', volumes: ['data'], units: [], bytes: 1 }
  const server = createServer(({ url }, response) => {
    if (url?.endsWith('/archive')) response.write('the first piece')
    else response.end(JSON.stringify(ready))
  })
  t.teardown(() => server.close())
  const socket = path.join(directory.path, 's.sock')
  await once(server.listen(socket), 'listening')
  const line = `volume export data - --endpoint unix://${socket}`
  const { code, err } = await runWithBrokenOutput(t, directory.path, line)
  t.equal(code, 1)
  t.match(err, /\njangada: cannot write the output: EBADF.*\n$/)
})

t.test('an export says what it stops, leaves only a complete file, and ends', async (t) => {
  const cluster = await startVolumeCluster()
  const { engine } = await startWriter(cluster)
  const directory = t.testdir()
  const file = path.join(directory, 'data.tar')
  const line = `volume export data ${file}`
  t.match(await jangada(cluster, line, typed('n\r')), { code: 2, out: /stops db.service/ })
  t.same(cluster.records.volumeOperations.values, [])

  const interrupt = new AbortController()
  const sleep = async () => interrupt.abort()
  t.match(await jangada(cluster, line, { sleep, signal: interrupt.signal }), { code: 130 })
  await untilIdle(cluster)

  let chunks = 0
  engine.volumeTools.onStep = (step) => {
    if (step === 'send chunk' && ++chunks === 2) throw new JangadaError('JGD_DISK_FAILED', 'EIO')
  }
  t.match(await jangada(cluster, line), { code: 1, err: /EIO/ })
  t.same(readdirSync(directory), [])
  await untilIdle(cluster)

  const before = [...contentOf(cluster, 'data')!]
  const done = await jangada(cluster, line, typed('y\r'))
  t.match(done, { code: 0, out: /db.service stood still for \d+\.\d s\nVolume data is saved/ })
  t.ok(cluster.records.volumeOperations.values.some(({ isRead }) => isRead))
  t.same(linesOf(readFileSync(file)).slice(0, before.length), before)
  await untilIdle(cluster)
  t.match(await jangada(cluster, line), { code: 1, err: /already exists/, out: /^$/ })
})

t.test('an import that is cut short changes nothing', async (t) => {
  const cluster = await startVolumeCluster()
  await jangada(cluster, 'volume import data -', piped(['old']))
  const broken = async function* () {
    yield archiveOf(['new'])
    throw new JangadaError('JGD_USAGE', 'cannot read data.tar')
  }
  const openFile = async () => ({ bytes: 100, chunks: broken() })
  for (const volume of ['data', 'other']) {
    t.match(await jangada(cluster, `volume import ${volume} data.tar`, { openFile }), { code: 2 })
    await untilIdle(cluster)
  }
  const noArchive = await jangada(cluster, 'volume import data -', { terminal: pipedTerminal('[') })
  t.match(noArchive, { code: 1, err: /JGD_COMMAND_FAILED.*\nnext: .*tar archive/ })
  await untilIdle(cluster)
  t.same(contentOf(cluster, 'data'), ['old'])
  t.equal(ownerOf(cluster, 'other'), undefined)
  t.match(await jangada(cluster, 'volume import data -', typed('')), { code: 2, err: /terminal/ })
  t.match(await jangada(cluster, 'volume import ../x -'), { err: /not the name of a volume/ })
})

t.test('a move goes on after Ctrl-C, until it is cancelled', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster)
  for (const { engine } of cluster.machines) engine.volumeTools.stepMsMax = 5000
  const interrupt = new AbortController()
  const environment = { sleep: async () => interrupt.abort(), signal: interrupt.signal }
  t.match(await jangada(cluster, 'volume move data', environment), { code: 130 })
  await untilPhase(cluster, cluster.records.volumeOperations.values[0]!, 'copying')
  t.match((await jangada(cluster, 'volumes')).out, /^data: move: copying/m)
  t.match(await jangada(cluster, 'volume forget data'), { code: 1, err: /volume cancel data/ })
  t.match(await jangada(cluster, 'volume cancel data'), { code: 0, out: /is cancelled/ })
  t.equal(ownerOf(cluster), owner)
})

t.test('the wait for a move outlasts a restart of the node', async (t) => {
  const cluster = await startVolumeCluster()
  await startWriter(cluster)
  const result = await jangada(cluster, 'volume move data', withOutage(cluster, /operations\/\w+$/))
  t.match(result, { code: 0, err: /Still waiting/, out: /Volume data is on/ })
})

t.test('the error of an operation names no unit beyond the limits of a token', async (t) => {
  const cluster = await startVolumeCluster()
  const [owner, ...others] = cluster.machines
  for (const { id, name } of others)
    await startUnit(cluster, `private-${name}.service`, unitFile(`MachineID=${id}`))
  await startUnit(cluster, 'web-1.service', writerFile('Conflicts=private-*', ['web-own']))
  await until(cluster, 'the volume exists', () => ownerOf(cluster, 'web-own') === owner)
  await request(cluster, 'POST', `/v1/machines/${owner!.id}/drain`, { volumes: 'all' })
  const refusal = () => cluster.records.volumeOperations.values.find(({ error }) => error)
  await until(cluster, 'the move is refused', () => refusal() !== undefined)
  t.match(refusal()?.error?.message, /private-m\d/)
  const limits = { role: 'read', units: ['web-*'] }
  const { token: bearer } = await request<{ token: string }>(cluster, 'POST', '/v1/tokens', limits)
  const { openNode } = simulatedEnvironment(cluster, undefined, { listener: 'tls', bearer })
  const url = `/v1/volumes/web-own/operations/${refusal()?.id}`
  const { chunks } = await openNode!({ kind: 'socket', path: '' }).request({
    method: 'GET',
    path: url,
  })
  let body = ''
  for await (const chunk of chunks) body += fromUtf8(chunk)
  t.match(body, /web-1.service may not run/)
  t.notMatch(body, /private-m\d/)
})

t.test('a token gets no data beyond its limits, and imports only with `privileged`', async (t) => {
  const cluster = await startVolumeCluster()
  await startUnit(cluster, 'web-1.service', writerFile('', ['web-own']))
  await startWriter(cluster, '', ['web-shared', 'data'])
  const as = async (permissions: object, line: string) => {
    const body = { role: 'deploy', ...permissions }
    const { token: bearer } = await request<{ token: string }>(cluster, 'POST', '/v1/tokens', body)
    const node = simulatedEnvironment(cluster, undefined, { listener: 'tls', bearer })
    if (!line.startsWith('/')) return jangada(cluster, line, { ...node, ...piped([]) })
    const http = node.openNode!({ kind: 'socket', path: '' })
    return http.request({ method: 'GET', path: line })
  }
  const web = { units: ['web-*'] }
  const forbidden = { code: 1, err: /JGD_FORBIDDEN/ }
  t.match(await as(web, 'volume export web-own -'), { code: 0 })
  t.match(await as(web, 'volume move web-own'), { code: 0 })
  t.match(await as(web, 'volume export data -'), forbidden)
  t.match(await as(web, 'volume export web-shared -'), forbidden)
  t.match(await as(web, 'volume move web-shared'), forbidden)
  t.match(await as({ role: 'read' }, 'volume export data -'), forbidden)
  t.match(await as({}, 'volume import web-new -'), forbidden)
  t.match(await as({ ...web, privileged: true }, 'volume import other -'), forbidden)
  t.match(await as({ ...web, privileged: true }, 'volume import web-new -'), { code: 0 })

  const foreign = await begin(cluster, { kind: 'export', volume: 'data' })
  await untilPhase(cluster, foreign, 'ready')
  const url = `/v1/volumes/web-shared/operations/${foreign.id}/archive`
  t.match(await as(web, url), { status: 403 })
  t.match(await as(web, url.replace('web-shared', 'web-own')), { status: 403 })
  t.equal(operationOf(cluster, foreign)?.phase, 'ready')
  t.match((await jangada(cluster, 'cluster audit')).out, /web-own\/operations\/\w+\/archive/)
})

t.test('a machine leaves only when others have its volumes and its copies', async (t) => {
  const cluster = await startVolumeCluster(5)
  const owner = await startWriter(cluster, 'VolumeCopies=2')
  const [standby] = await untilCopied(cluster)
  const via = cluster.machines.find((each) => each !== owner && each !== standby)!
  const node = simulatedEnvironment(cluster, via)
  await jangada(cluster, 'volume import unused -', piped(['kept']))
  await jangada(cluster, `volume move unused ${standby!.name}`)
  const refusal = await requestFrom(cluster, via, 'POST', `/v1/machines/${standby!.id}/leave`, {})
  t.match(refusal.value, { error: { message: /still has volume unused/ } })

  for (const { engine } of cluster.machines) engine.volumeTools.stepMsMax = 1000
  t.match(await jangada(cluster, `machine rm ${standby!.name}`, node), { code: 0, out: /has left/ })
  t.not(ownerOf(cluster, 'unused'), standby)
  t.same(contentOf(cluster, 'unused'), ['kept'])
  t.notOk(setOf(cluster)?.standbys.includes(standby!.id))
  t.equal(standbysOf(cluster)?.length, 1)
})

t.test('a machine with the last copy of a volume does not leave', async (t) => {
  const cluster = await startVolumeCluster(5)
  const owner = await startWriter(cluster, 'VolumeCopies=2')
  const [standby] = await untilCopied(cluster)
  owner.losePower()
  await cluster.runFor(20_000)
  const result = await jangada(
    cluster,
    `machine rm ${standby!.name}`,
    simulatedEnvironment(cluster, standby),
  )
  t.match(result, { code: 1, err: /has a copy of volume data, which is unavailable/ })
})
