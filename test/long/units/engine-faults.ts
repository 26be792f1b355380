/**
 * `npm run test:long -- engine-faults [SEED]`: every five seconds, dockerd, containerd or the node of a random host is
 * killed or restarted. Meanwhile a job runs, a service gets requests, and a project is removed. None of them may fail.
 */
import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { sleep } from '../../../src/ports/clock.ts'
import { jangadaPath } from '../../../rack/cluster.ts'
import { containerStarts } from '../../../rack/demo/cluster-steps.ts'
import { busyboxImage } from '../../../rack/lifecycle/images.ts'
import { pageAt, projectOn, serviceDefaults, underLoad } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(1_200_000)

const random = new SeededRandom(Number(process.argv[2] ?? 1))
const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: 4, cluster: { clusterHosts: hosts } })

const faults = [
  'kill --kill-who=main --signal=KILL docker',
  'kill --kill-who=main --signal=KILL jangada',
  'restart --no-block docker',
]

const causedFaults: string[] = []

/** Causes each kind of fault `rounds` times, and resolves when all engines answer again. */
async function causeFaults(kinds: readonly string[], rounds: number): Promise<void> {
  for (const fault of Array.from({ length: rounds }, () => kinds).flat()) {
    const host = random.pick(hosts)
    causedFaults.push(`${rack.clock.wallMs()} ${host}: ${fault}`)
    await rack.exec(host, ['systemctl', ...fault.split(' ')])
    await sleep(rack.clock, 5000)
  }
  for (const host of hosts) await rack.hostUp(host)
}

await t.test('each row of a job gets its own result, and none fails', async (t) => {
  const rows = Array.from({ length: 400 }, (_, at) => at + 1)
  const job = (...words: string[]): Promise<string> =>
    rack.sh('n1', [jangadaPath, 'job', ...words], { timeoutMs: 600_000 })
  const input = `[Container]\nImage=${busyboxImage}\nExec=sh -c "echo \${N}; sleep 0.3"\n`
  await rack.sh('n1', ['sh', '-c', 'cat > /run/load.service'], { input })
  await job('start', '/run/load.service', `--range=1..${rows.length}`, '--parallel=18', '--detach')
  // Do not restart containerd, because that can make Docker silently lose an exit code (docs/explanation/placement.md).
  await causeFaults(faults, 8)
  await t.resolves(job('wait', 'load'))
  const lines = (await job('results', 'load', '--format=json')).trim().split('\n')
  t.same(
    lines.map((line) => (JSON.parse(line) as { output: string }).output),
    rows.map((row) => `${row}\n`),
    'each row has its output',
    // A row that ended while its engine was down is findings/docker-live-restore-loses-last-output.sh.
    { causedFaults, withoutOutput: lines.filter((line) => line.includes('"output":""')) },
  )
})

await t.test('a service keeps its containers, and answers every request', async (t) => {
  const api = projectOn(rack, 'api')
  await api.write(
    'compose.yaml',
    `services:
  api: {${serviceDefaults}, ports: ["8083:80"], deploy: {replicas: 3},
    command: "sh -c 'hostname >/tmp/index.html; exec httpd -fp 80 -h /tmp'",
    healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 1s}}`,
  )
  await api.run('jangada compose up')
  const urls = hosts.map((host) => `http://${rack.host(host).address}:8083/`)
  for (const url of urls) await pageAt(rack, 'n4', url, /\w/)
  const before = await containerStarts(rack, hosts)
  const load = { client: 'n4', urls, rate: 30, answersFirst: 3 }
  const { sent, failures } = await underLoad(rack, load, () =>
    causeFaults([...faults, 'restart --no-block containerd'], 4),
  )
  t.same(failures, [], `none of ${sent} requests has failed`)
  t.same(await containerStarts(rack, hosts), before)
  for (const index of [1, 2, 3]) {
    const request = `jangada compose exec --index ${index} api timeout 10 wget -qO- http://api/`
    t.match(await api.run(request), /\w/, `replica ${index} still resolves names`)
  }
})

await t.test('a project is removed although its engines restart during the stop', async (t) => {
  const slow = projectOn(rack, 'slow')
  await slow.write(
    'compose.yaml',
    `services:
  slow: {image: "${busyboxImage}", command: sleep 1000, stop_grace_period: 15s, deploy: {mode: global}}`,
  )
  await slow.run('jangada compose up')
  const removal = t.resolves(slow.run('jangada compose down'))
  await sleep(rack.clock, 3000)
  await causeFaults(faults, 1)
  await removal
  for (const host of hosts)
    t.equal(await rack.sh(host, ['docker', 'ps', '-aq', '--filter=name=slow']), '', host)
})
