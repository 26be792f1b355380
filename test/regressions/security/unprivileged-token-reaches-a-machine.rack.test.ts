/**
 * A `deploy` token without `--privileged` reached its machine, or the image of another project, with files that have
 * no privileged setting. The API and the agent run in this process, with a real engine.
 */
import t from 'tap'
import type { TokenRecord } from '../../../src/core/records/schemas/trust.ts'
import { Builds } from '../../../src/node/blobs/builds.ts'
import { dockerArchives } from '../../../src/platform/docker/archives.ts'
import { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { dockerContainers } from '../../../src/platform/docker/docker.ts'
import { dockerNetworks } from '../../../src/platform/docker/networks.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import { engineSocket } from '../../../rack/host/engine.ts'
import { rackDown, rackUp } from '../../../rack/lifecycle/lifecycle.ts'
import { until } from '../../../rack/until.ts'
import { ownId } from '../../node/agent/fixture.ts'
import { realAgent } from '../../node/agent/real-agent.ts'
import {
  type AskOptions,
  makeNode,
  placement,
  silentLog,
  unitFile,
} from '../../node/api/fixture.ts'
import { newTokenOptions } from '../../node/api/jobs/fixture.ts'
import { memoryBlobs } from '../../node/workloads/jobs/memory-blobs.ts'
import { rackDependencies } from '../../rack/dependencies.ts'

t.setTimeout(300_000)
const timeoutMs = 60_000
const deps = rackDependencies()
const name = `u${process.pid}`
t.teardown(() => rackDown(deps, { name }))
const rack = await rackUp(deps, { name, hosts: 1 })
const initPid = (await rack.status('n1')).initPid ?? 0
const shell = async (script: string): Promise<string> =>
  (await rack.sh('n1', ['sh', '-ec', script])).trim()

const socketPath = engineSocket(initPid)
const connection = new DockerConnection({ socketPath })
const blobs = memoryBlobs()
const archives = dockerArchives(connection)
const node = await makeNode({
  builds: new Builds({
    architecture: 'amd64',
    blobs,
    archives,
    log: silentLog,
    images: dockerContainers({ socketPath }),
  }),
})
const agent = realAgent(deps, initPid, { store: node.store, networks: dockerNetworks(connection) })
t.teardown(() => agent.stop())
agent.start()

const tokenWith = (more: Partial<TokenRecord>): Promise<AskOptions> =>
  newTokenOptions(node, { scope: 'deploy', ...more })
const deploy = await tokenWith({})
const privileged = await tokenWith({ privileged: true })

let unitCount = 0

/** Submits and places a unit. `outcome` is `running`, or the reason why its first start has failed. */
async function start(token: AskOptions, flagsAndImage: string, moreLines = '') {
  unitCount += 1
  const unit = `web-${unitCount}.service`
  const file = unitFile(`--stop-timeout 0 ${flagsAndImage} sleep 1000`, moreLines)
  const { value, text } = await node.ask('PUT', `/v1/units/${unit}`, { file }, token)
  const hash: string | undefined = value.hash
  if (hash === undefined) return { unit, hash, outcome: text }
  node.store.put(placement(unit, ownId, { hash }))
  const errorDetails = async (): Promise<string> => JSON.stringify(agent.unitStates())
  const outcome = await until(deps.clock, { what: unit, timeoutMs, errorDetails }, async () => {
    const state = agent.unitStates().find((each) => each.unit === unit)
    if (state?.run.state === 'running') return 'running'
    return state?.message.includes('JGD_') ? state.message : undefined
  })
  return { unit, hash, outcome }
}

const outcomeOf = async (...args: Parameters<typeof start>): Promise<string> =>
  (await start(...args)).outcome

/** The API sends the hash only for an unprivileged caller. */
async function execUnprivileged({ unit, hash }: Awaited<ReturnType<typeof start>>) {
  const body = { unit, hash: hash!, session: '0'.repeat(32), command: ['true'] }
  let last: unknown
  for await (const item of agent.exec.run(body, new AbortController().signal)) last = item
  return last
}

const busybox = 'busybox:jangada'
const forbidden = { code: 'JGD_FORBIDDEN' }

await t.test('an unprivileged unit does not join a macvlan network', async (t) => {
  await shell('ip link add lan0 type veth peer name lan1')
  const id = await shell('docker network create -d macvlan -o parent=lan0 lan')
  t.match(await outcomeOf(deploy, `--network lan ${busybox}`), /JGD_FORBIDDEN.*macvlan/)
  t.match(await outcomeOf(deploy, `--network ${id.slice(0, 12)} ${busybox}`), /JGD_FORBIDDEN/)
  const create = `ExecStartPre=-/usr/bin/docker network create ${id}`
  t.match(await outcomeOf(deploy, `--network ${id} ${busybox}`, create), /JGD_FORBIDDEN/)
  const allowed = await start(privileged, `--network lan ${busybox}`)
  t.equal(allowed.outcome, 'running')
  await t.rejects(execUnprivileged(allowed), forbidden)
})

await t.test('an unprivileged unit joins only bridges that the engine has made', async (t) => {
  await shell(`ip link add uplink type bridge
    docker network create -o com.docker.network.bridge.name=uplink uplink
    docker network create -o com.docker.network.driver.mtu=1400 plain`)
  t.match(await outcomeOf(deploy, `--network uplink ${busybox}`), /JGD_FORBIDDEN.*bridge\.name/)
  t.equal(await outcomeOf(deploy, `--network plain ${busybox}`), 'running')
  const create = 'ExecStartPre=/usr/bin/docker network create own'
  const own = await start(deploy, `--network own -v own:/data ${busybox}`, create)
  t.equal(own.outcome, 'running')
  t.same(await execUnprivileged(own), { kind: 'exit', code: 0 })
})

await t.test('an unprivileged unit does not mount a volume that is a host path', async (t) => {
  await shell('mkdir /srv/a; docker volume create -o type=none -o o=bind -o device=/srv/a srv')
  for (const flag of ['-v srv:/data', '--mount source=srv,target=/data'])
    t.match(await outcomeOf(deploy, `${flag} ${busybox}`), /JGD_FORBIDDEN.*srv/)
  const allowed = await start(privileged, `-v srv:/data ${busybox}`)
  t.equal(allowed.outcome, 'running')
  await t.rejects(execUnprivileged(allowed), forbidden)
})

await t.test('a limited unit does not run the built image of a project', async (t) => {
  const image = `blob.jangada.invalid/shop-web:${'a'.repeat(64)}`
  const id = await shell(`docker commit $(docker create ${busybox} true) ${image}`)
  const limited = await tokenWith({ units: ['web-*'] })
  for (const reference of [id.slice(7, 11), id.slice(7), id, `docker.io/${image}`])
    t.match(await outcomeOf(limited, reference), /JGD_FORBIDDEN/, reference)
  t.equal(await outcomeOf(limited, `docker.io/library/${busybox}`), 'running')
  t.equal(await outcomeOf(deploy, image), 'running')
})

await t.test("an unprivileged build sends no request to its node's loopback", async (t) => {
  await shell(`docker run -d --name listener --network host ${busybox} \
    sh -c 'echo marker >/tmp/marker; exec httpd -fvv -p 127.0.0.1:8099 -h /tmp'`)
  await until(deps.clock, { what: 'the listener is ready', timeoutMs }, async () =>
    (await shell('ss -ltn')).includes(':8099') ? true : undefined,
  )
  const dockerfile = 'FROM scratch\nADD http://127.0.0.1:8099/marker /marker'
  const files = await projectFiles().pack({
    kind: 'build',
    path: t.testdir(),
    dockerfile,
    ignore: '',
  })
  const context = await blobs.receive(files.archive())
  const settings = { args: {}, labels: {}, target: '', usesCache: false, pullsAlways: false }
  const build = (token: AskOptions) =>
    node.ask('POST', '/v1/builds', { context, baseImages: [], ...settings }, token)
  const requests = (): Promise<string> => shell('docker logs listener 2>&1')
  t.match((await build(deploy)).value, { error: forbidden })
  t.equal(await requests(), '')
  t.match((await build(privileged)).text, '"digest"')
  t.match(await requests(), '/marker', 'the listener sees the request of a privileged build')
})
