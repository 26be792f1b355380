/**
 * `npm run test:long -- large-service [REPLICAS]` deploys, updates and rolls back one service of 2,000 replicas on 20
 * simulated machines. `npm run bench -- rollout` does the same with 250 real containers. It does not use tap, whose tracking of
 * promises slows the simulation down.
 */
import assert from 'node:assert/strict'
import type { ServiceRow } from '../../../src/node/api/services/response-schemas.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { request, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { assertHolds } from '../../sim/invariants/invariant.ts'

const [replicas = 2000] = process.argv.slice(2).map(Number)
const parallelism = replicas / 10
const project = '/v1/projects/farm'

let runningMin = 0
const availability = () => ({
  name: 'availability',
  always: () => {
    const count = cluster.machines.reduce((sum, { engine }) => sum + engine.running.length, 0)
    assertHolds(count >= runningMin, 'availability', `only ${count} containers run`)
  },
})
const cluster: SimulatedCluster = new SimulatedCluster({
  seed: 1,
  shape: { machines: 20, voters: 3, workers: 17, memberSizes: { segmentBytes: 2 ** 24 } },
  invariants: [...clusterInvariants, availability],
})

function deploy(version: string, basedOn: number): Promise<unknown> {
  const rules = `OverlayNetwork=farm:browser\nUpdateOrder=stop-first\nUpdateParallelism=${parallelism}`
  const file = unitFile(rules, { flags: `--label version=${version}` })
  const services = [{ name: 'browser', file, replicas, ports: [] }]
  return request(cluster, 'PUT', project, { services, start: ['browser'], basedOn })
}

/** Waits until the service is ready, and returns the number of containers that run `version`. */
async function countWhenReady(version: string): Promise<number> {
  for (let seconds = 1; seconds <= 600; seconds += 1) {
    await cluster.runFor(1000)
    const [service] = (await request<{ services: ServiceRow[] }>(cluster, 'GET', '/v1/services'))
      .services
    const cpuSeconds = Math.round(process.cpuUsage().user / 1e6)
    const line = `${version} after ${seconds} s: ${JSON.stringify(service?.counts)}`
    process.stdout.write(`${line}, ${cpuSeconds} s of CPU so far\n`)
    if (service?.phase !== 'ready') continue
    const running = cluster.machines.flatMap(({ engine }) => engine.running)
    return running.filter(({ labels }) => labels['version'] === version).length
  }
  return assert.fail(`the service has not become ready with ${version}`)
}

assert.ok(await cluster.start(), 'the cluster starts')
await deploy('v1', 0)
assert.equal(await countWhenReady('v1'), replicas, 'the service is deployed')
runningMin = replicas - parallelism
await deploy('v2', 1)
assert.equal(await countWhenReady('v2'), replicas, 'the service is updated')
await request(cluster, 'POST', `${project}/rollback`, {})
assert.equal(await countWhenReady('v1'), replicas, 'the service is rolled back')
