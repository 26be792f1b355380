/**
 * `npm run test:long -- unit-updates` updates the instances of a plain template on three machines with real engines: a
 * canary, a rollback, a failed update and a changed secret.
 */
import t from 'tap'
import { readyMachines, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { until } from '../../../rack/until.ts'
import { pageAt, projectOn, underLoad, waitOptions } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(600_000)

const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: hosts.length, cluster: {} })
const { run, shell, write } = projectOn(rack, 'units')
const urls = hosts.map((host) => `http://${rack.host(host).address}:8080/`)
const instances = "'./web@{1..3}.service'"

/** The version `broken` exits at once. All others serve their name. */
const webFile = (version: string): string => `[Container]
Image=busybox:jangada
Label=web=${version}
Exec=sh -c 'test ${version} != broken && echo ${version} >/tmp/index.html && exec httpd -fp 80 -h /tmp'
HealthCmd=wget -qO- http://127.0.0.1/
HealthInterval=1s
StopTimeout=0
[Service]
Restart=always
[X-Fleet]
OverlayNetwork=shop:web
ServicePort=8080:80
OrderScope=cluster
UpdateOrder=start-first
UpdateDelay=2s
UpdateFailureAction=rollback
`

/** Has no rolling update, and exits unless the secret contains `good`. */
const workerFile = `[Container]
Image=busybox:jangada
Label=worker=true
Secret=word
Exec=sh -c 'grep good /run/secrets/word && exec sleep 1000'
StopTimeout=0
[Service]
Restart=on-failure
`

/** The `format` of each running container that has the label, from all engines, sorted. */
async function listRunning(label: string, format: string): Promise<string[]> {
  const command = ['docker', 'ps', `--filter=label=${label}`, `--format=${format}`]
  const outputs = await Promise.all(hosts.map((host) => rack.sh(host, command)))
  return outputs.flatMap((output) => output.split('\n').filter(Boolean)).toSorted()
}

const waitForVersions = (expected: string) =>
  until(rack.clock, waitOptions(`the versions ${expected} run`), async () => {
    const versions = await listRunning('web', '{{.Label "web"}}')
    return versions.join(' ') === expected || undefined
  })

async function update(version: string, flags = '') {
  await write('web@.service', webFile(version))
  return shell(`jangada start --replace ${flags} ${instances} 2>&1`)
}

await waitForStatus(rack, 'n1', 'three machines', (status) => readyMachines(status).length === 3)

t.test('no request fails during a canary, its rollback and a failed update', async (t) => {
  t.has(await update('v1'), { code: 0 })
  for (const url of urls) await pageAt(rack, 'n1', url, /v1/)
  const load = { client: 'n1', urls, rate: 10, answersFirst: 1 }
  const { sent, responses, failures } = await underLoad(rack, load, async () => {
    t.has(await update('v2', '--canary 1'), { code: 0 })
    await waitForVersions('v1 v1 v2')
    await pageAt(rack, 'n1', urls[0] ?? '', /v2/)
    t.comment(await run('jangada service rollback web@'))
    await waitForVersions('v1 v1 v1')

    const before = await listRunning('web', '{{.ID}}')
    t.match(await update('broken'), { code: 1, stdout: /is rolled back, because/ })
    await waitForVersions('v1 v1 v1')
    t.same(await listRunning('web', '{{.ID}}'), before, 'the failed update has stopped nothing')
  })
  t.comment(`${sent} requests: ${JSON.stringify(responses)}`)
  t.same(failures, [])
  const history = await run('jangada service history web@')
  t.comment(history)
  t.match(history, /\n5 .* automatic rollback to \d .*current/)

  t.equal((await run('jangada service history web@ --revision 2')).trim(), webFile('v2').trim())
  await run('jangada service rollback web@ --to 2')
  await waitForVersions('v2 v2 v2')
})

t.test('a wrong secret stops only one copy of a unit without a rolling update', async (t) => {
  await write('worker@.service', workerFile)
  await run("echo good | jangada secret set word && jangada start './worker@{1..3}.service'")
  const before = await listRunning('worker', '{{.ID}}')
  const countKept = async (): Promise<number> =>
    (await listRunning('worker', '{{.ID}}')).filter((id) => before.includes(id)).length
  t.equal(before.length, 3)

  await run('echo wrong | jangada secret set word')
  await until(rack.clock, { ...waitOptions('the restart pauses'), pollMs: 1000 }, async () => {
    return (await run('jangada events')).includes('has paused') || undefined
  })
  t.equal(await countKept(), 2)

  await run('echo good again | jangada secret set word')
  await until(rack.clock, waitOptions('three new containers run'), async () => {
    const ids = await listRunning('worker', '{{.ID}}')
    return (ids.length === 3 && !ids.some((id) => before.includes(id))) || undefined
  })
})
