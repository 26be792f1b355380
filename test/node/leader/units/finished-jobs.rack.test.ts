/**
 * Once a one-shot unit (`Restart=no`) has ended, no failure of its container, host or cluster makes it run again.
 * The tests call this unit "the job".
 */
import t from 'tap'
import { waitForNode, nodeService, clusterStateDir, jangadaPath } from '../../../../rack/cluster.ts'
import {
  jangada,
  readyMachines,
  waitForStatus,
  votersOf,
} from '../../../../rack/demo/expected-state.ts'
import { until } from '../../../../rack/until.ts'
import { UnitClient, unitFile } from '../../../scenarios/unit-client.ts'
import { readHostFile, restartNode, startRack, waitFor } from '../../../scenarios/rack-fixture.ts'

t.setTimeout(400_000)

const hosts = ['n1', 'n2', 'n3']
const metadata = Object.fromEntries(hosts.map((hostname) => [hostname, { hostname }]))
const rack = await startRack(t, { hosts: 3, cluster: { metadata } })
await waitForStatus(rack, 'n1', 'three voters', (status) => votersOf(status).length === 3)

/** Each run appends a line to one of these files. The files are on the host, and survive power cuts. */
const runsFile = '/var/lib/jobs/runs'
const serverRunsFile = '/var/lib/jobs/servers'
const flags = '--pull never --volume /var/lib/jobs:/jobs'
const mayMove = 'DisposablePaths=/var/lib/jobs'
const job = unitFile(mayMove, {
  service: 'Restart=no',
  flags,
  command: `sh -c 'date >>/jobs/runs'`,
})

/** Resolves with the host of the job once the cluster has recorded that the job has finished. */
const waitUntilEnded = (client: UnitClient): Promise<string> => {
  const wait = { what: 'the job has ended', timeoutMs: 60_000, pollMs: 200 }
  return until(rack.clock, wait, async () => {
    const row = await client.unitRow('job.service')
    return row?.ended === true ? (row.machineName ?? '') : undefined
  })
}

const countRuns = async (host: string, file = runsFile): Promise<number> => {
  const text = await readHostFile(rack, host, file).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return ''
    throw error
  })
  return text.split('\n').filter((line) => line !== '').length
}

await new UnitClient(rack, 'n1').start('job.service', job)
const host = await waitUntilEnded(new UnitClient(rack, 'n1'))
const others = hosts.filter((name) => name !== host)
const [observer = ''] = others
const client = new UnitClient(rack, observer)
/**
 * A long-running unit for comparison: it moves whenever an unfinished job would. Once the witness runs elsewhere, the
 * cluster has handled all units of the host. An unfinished job would have moved by then.
 */
const witness = unitFile(`Prefer=hostname=${host}:100`)
const waitForWitness = (on: readonly string[]): Promise<unknown> =>
  client.waitForHosts('the witness runs', (hostsOf) => on.includes(hostsOf('witness.service')), [
    ...on,
  ])

await t.test(
  'the job does not run again after its container is pruned and the agent is killed',
  async (t) => {
    await rack.sh(host, ['docker', 'container', 'prune', '--force'])
    await restartNode(rack, host, 'KILL')
    await client.start('witness.service', witness)
    await waitForWitness([host])
    t.equal(await countRuns(host), 1)
    t.match(await client.unitRow('job.service'), { active: 'inactive', sub: 'dead', ended: true })
  },
)

await t.test('the job does not run again when its host is drained', async (t) => {
  await jangada(rack, observer, 'machine', 'drain', host, '--deadline', '60s')
  await waitForWitness(others)
  t.same(
    await Promise.all(hosts.map((name) => countRuns(name))),
    hosts.map((name) => (name === host ? 1 : 0)),
  )
  await jangada(rack, observer, 'machine', 'undrain', host)
  await client.destroy('witness.service')
})

await t.test('the job does not run again after a power cut of its host', async (t) => {
  await client.start('witness.service', witness)
  await waitForWitness([host])
  await rack.powerOff(host)
  await waitForWitness(others)
  t.same(await Promise.all(others.map((name) => countRuns(name))), [0, 0])
  t.match(await client.unitRow('job.service'), { active: 'inactive', message: 'exit code 0' })
  await rack.setEngineSettings(host, { 'live-restore': false })
  await rack.powerOn(host)
  await waitForStatus(rack, observer, `${host} returns`, (now) => readyMachines(now).includes(host))
  await client.start('late.service', unitFile(`MachineMetadata=hostname=${host}`))
  await client.waitUntilUnitsRunExactlyOnce(['late.service'])
  t.equal(await countRuns(host), 1)
})

/** Behaves like a web server that exits with 0 on SIGTERM. */
const serverCommand = `sh -c 'trap "exit 0" TERM; date >>/jobs/servers; while :; do sleep 60 & wait $$!; done'`

await t.test(
  'containers that an engine restart has stopped run again, but the job does not',
  async (t) => {
    const server = { service: 'Restart=no', flags, command: serverCommand }
    await client.start('server.service', unitFile(`MachineMetadata=hostname=${host}`, server))
    await client.waitUntilUnitsRunExactlyOnce(['server.service'])
    await client.waitUntilActive('server.service')
    await waitFor(
      rack,
      'the server handles SIGTERM',
      async () => (await countRuns(host, serverRunsFile)) === 1,
    )
    // This container is slow to stop, which prolongs the shutdown of dockerd. Meanwhile dockerd still reports container
    // exits on open connections.
    const stubborn = ['run', '--detach', '--stop-timeout', '5', 'busybox:jangada', 'sleep', '1000']
    await rack.sh(host, ['docker', ...stubborn])
    for (const [at, agent] of ['the same agent', 'a restarted agent'].entries()) {
      const before = await rack.servicePid(host, 'docker')
      await rack.signalService(host, 'docker', 'TERM')
      if (agent === 'a restarted agent') await restartNode(rack, host, 'KILL')
      const wait = { what: `${agent} starts the server again`, timeoutMs: 60_000, pollMs: 200 }
      await until(
        rack.clock,
        wait,
        async () => (await countRuns(host, serverRunsFile)) === at + 2 || undefined,
      )
      t.not(await rack.servicePid(host, 'docker'), before)
      await client.waitUntilUnitsRunExactlyOnce(['server.service'])
      await client.waitUntilActive('server.service')
    }
    t.equal(await countRuns(host), 1, 'the job does not run again')
    await client.destroy('server.service')
  },
)

await t.test('an operator can start the job again', async (t) => {
  const output = await jangada(rack, observer, 'start', 'job.service')
  // On a slow computer, the command sees the job while it still runs.
  if (output.includes('launched on')) await waitUntilEnded(client)
  else t.match(output, /ran on .* and has ended/)
  t.equal(await countRuns(host), 2)
})

await t.test('the job does not run again after a snapshot is restored on its host', async (t) => {
  const file = '/var/lib/jobs/saved.snapshot'
  await waitUntilEnded(client)
  await jangada(rack, host, 'cluster', 'snapshot', 'save', file)
  await Promise.all(hosts.map((name) => rack.stopService(name, nodeService)))
  await rack.sh(host, ['sh', '-c', `rm -rf ${clusterStateDir}/*; docker container prune --force`])
  const nodeOptions = ['--state-dir', clusterStateDir, '--name', host]
  await rack.sh(host, [jangadaPath, 'cluster', 'snapshot', 'restore', file, ...nodeOptions])
  await rack.startService(host, nodeService, [jangadaPath, 'daemon', ...nodeOptions])
  await waitForNode(rack, host)
  const restored = new UnitClient(rack, host)
  await restored.start('after.service', unitFile(''))
  await restored.waitForHosts('a new unit runs', (hostsOf) => hostsOf('after.service') === host, [
    host,
  ])
  t.equal(await countRuns(host), 2)
  const { active, message } = (await restored.unitRow('job.service')) ?? {}
  t.match({ active, message }, { active: 'inactive', message: /exit code 0/ })
})
