/** Rollbacks and canaries of plain unit files, with the real commands against a simulated cluster. */
import t from 'tap'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { runningContainers, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { testEnvironment } from './fixture.ts'
import { simulatedEnvironment } from './simulated-environment.ts'

t.setTimeout(300_000)

const instances = './web@{1..3}.service'

/** The version `unhealthy` fails its health check. All others become healthy after 0.2 s. */
const fileOf = (version: string, rules: string): string =>
  unitFile(`OrderScope=cluster\nUpdateDelay=500ms\n${rules}`, {
    flags: `--label version=${version} --health-cmd "sleep 0.2; ${version !== 'unhealthy'}"`,
  })

/** Long enough for a health check, `UpdateDelay=` and the start of the next container. */
const nextTurnMs = 1500

/** Starts a cluster, and waits until `units` run version `v1`. */
async function startWeb(units: string, rules = '') {
  const healthyVersions = (): string =>
    cluster.machines
      .flatMap(({ engine }) => engine.running)
      .flatMap(({ health, labels }) => (health?.status === 'healthy' ? labels['version']! : []))
      .toSorted()
      .join(' ')
  const cluster = new SimulatedCluster({
    seed: 3,
    shape: { machines: 3, voters: 3 },
    invariants: clusterInvariants,
  })
  const files = new Map<string, string>()
  const jangada = async (words: string) => {
    let text = ''
    const print = (more: string) => void (text += more)
    const code = await runCli(words.trim().split(' '), {
      ...testEnvironment('/no-socket', files),
      ...simulatedEnvironment(cluster),
      ...{ stdout: print, stderr: print },
    } as CliEnvironment)
    return { code, text }
  }
  const update = (version: string, words = '', moreRules = '') => {
    const file = fileOf(version, `${rules}\n${moreRules}`)
    for (const name of ['./web@.service', './web.service']) files.set(name, file)
    return jangada(`start --replace ${units} ${words}`)
  }
  const waitForVersions = async (versions: string): Promise<string> => {
    await cluster.runUntil(() => healthyVersions() === versions, 30_000)
    return healthyVersions()
  }
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  t.has(await update('v1'), { code: 0 })
  await waitForVersions(units === instances ? 'v1 v1 v1' : 'v1')
  return { cluster, jangada, update, healthyVersions, waitForVersions }
}

t.test('"rollback" undoes a paused update, and restarts only the updated instance', async (t) => {
  const { cluster, jangada, update, waitForVersions } = await startWeb(instances)
  const others = () => runningContainers(cluster.machines).slice(1)
  const before = others()
  await update('unhealthy', '--no-block')
  t.equal(await waitForVersions('v1 v1'), 'v1 v1')
  await cluster.runFor(nextTurnMs)
  t.match(await update('v2', '--canary 1'), { code: 2, text: /has not finished/ })
  t.match(await jangada('rollback web@'), {
    code: 0,
    text: /from revision 2 to the file of revision 1\n(Unit web@\d.service launched.*\n){3}$/,
  })
  t.equal(await waitForVersions('v1 v1 v1'), 'v1 v1 v1')
  t.same(others(), before)
  t.match(
    (await jangada('history web@')).text,
    /^REVISION +HASH +SUBMITTED +INSTANCES +NOTE\n1 .* 0 +-\n2 .* 0 +-\n3 .* 3 +current; same as revision 1\n$/,
  )
  t.match((await jangada('history web@ --revision 2')).text, 'version=unhealthy')
  t.match(await jangada('rollback web@ --to 9'), { code: 1, text: /has no revision 9/ })
  t.match(await jangada('rollback web@ --to 1'), { code: 0, text: /already has the file/ })
})

const rollsBack = 'UpdateFailureAction=rollback'

t.test('a failed start-first update is rolled back, and no container stops', async (t) => {
  const rules = `${rollsBack}\nUpdateOrder=start-first`
  const { cluster, jangada, update, healthyVersions } = await startWeb(instances, rules)
  const before = runningContainers(cluster.machines)
  t.match(await update('unhealthy'), {
    code: 1,
    text: /web@3.service is rolled back, because web@1.service has failed/,
  })
  await cluster.runFor(nextTurnMs)
  t.same(runningContainers(cluster.machines), before)
  t.match((await jangada('history web@')).text, /\n3 .* 3 +current.*automatic rollback, because/)
  t.match(await jangada('rollback web@'), { code: 1, text: /has already rolled it back/ })
  t.has(await update('v2'), { code: 0 })
  t.equal(healthyVersions(), 'v2 v2 v2')
  const { text } = await jangada('history web@ --json')
  t.equal(JSON.parse(text).isWatched, false, 'a later failure causes no rollback')
})

t.test('a new leader rolls back the failed update of a single unit', async (t) => {
  const { cluster, jangada, update, healthyVersions, waitForVersions } = await startWeb(
    './web.service',
    rollsBack,
  )
  await update('unhealthy', '--no-block')
  const leader = cluster.leader!.machine
  leader.crash()
  await cluster.runUntil(() => cluster.leader !== undefined && healthyVersions() === '', 30_000)
  leader.start()
  t.equal(await waitForVersions('v1'), 'v1')
  t.match((await jangada('events')).text, 'revision 2 of web.service was rolled back to revision 1')
})

t.test('"--canary" updates some instances, until a rollback or the full update', async (t) => {
  const { cluster, jangada, update, waitForVersions } = await startWeb(instances)
  const others = () => runningContainers(cluster.machines).slice(1)
  const before = others()
  t.match(await jangada('start --canary 1 web@1'), { code: 2, text: /needs --replace/ })
  t.match(await jangada('start --replace --canary 1 web'), { code: 2, text: /needs instances/ })
  t.match(await update('v2', '--canary 1'), { code: 0, text: /1 of 3 instances get the new file/ })
  t.equal(await waitForVersions('v1 v1 v2'), 'v1 v1 v2')
  t.match((await jangada('history web@')).text, /\n1 .* 2 +-\n2 .* 1 +current\n/)
  t.has(await jangada('rollback web@'), { code: 0 })
  t.equal(await waitForVersions('v1 v1 v1'), 'v1 v1 v1')
  t.same(others(), before)
  await update('v3', '--canary 2')
  t.equal(await waitForVersions('v1 v3 v3'), 'v1 v3 v3')
  t.match(await update('v4', '', 'UpdateParallelism=0'), { code: 1, text: /UpdateParallelism=0/ })
  const { text } = await jangada('history web@')
  t.match(text, / 2 +current\n$/, 'a refused update does not promote the canaries')
  await update('v3')
  t.equal(await waitForVersions('v3 v3 v3'), 'v3 v3 v3')
})
