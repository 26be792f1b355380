/** With start-first, it is the agent that waits. `core/rollout/testdata/later-turns.txt` has the leader's rules. */
import t from 'tap'
import { startWithOneVoter } from '../../../sim/helpers/cluster-helpers.ts'
import { machinesRunning, request, unitFile } from '../../../sim/helpers/unit-helpers.ts'

const instances = [1, 2, 3, 4].map((number) => `web@${number}.service`)
const healthCheck = '--health-cmd "sleep 1; true"'

/** Updates the instances. Returns those whose old container ran beside the new one for most of the delay. */
async function instancesThatWait(flags: string, rules = ''): Promise<string[]> {
  const cluster = await startWithOneVoter(1)
  const deploy = async (version: string): Promise<void> => {
    const file = unitFile(`UpdateOrder=start-first\n${rules}`, {
      flags: `-e VERSION=${version} ${flags}`,
    })
    for (const name of instances)
      await request(cluster, 'PUT', `/v1/units/${name}`, {
        file,
        replace: true,
        desired: 'launched',
      })
  }
  await deploy('one')
  await cluster.runFor(8000)
  await deploy('two')
  const doubled: string[] = []
  const totals = new Set<number>()
  for (let step = 0; step < 100; step += 1) {
    await cluster.runFor(250)
    doubled.push(...instances.filter((name) => machinesRunning(cluster, name).length === 2))
    totals.add(cluster.machines[0]!.engine.running.length)
  }
  t.same([...new Set(doubled)], instances, 'each instance starts first')
  t.same([Math.min(...totals), Math.max(...totals)], [4, 5], 'one at a time')
  return instances.filter((name) => doubled.filter((each) => each === name).length > 16)
}

t.same(
  await instancesThatWait(healthCheck),
  instances.slice(0, 2),
  'a health check replaces the delay once the first instance has served for that long',
)
t.same(await instancesThatWait(''), instances, 'without a health check, each instance waits')
t.same(await instancesThatWait(healthCheck, 'UpdateMonitor=5s'), instances, 'a named time holds')
