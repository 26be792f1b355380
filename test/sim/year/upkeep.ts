/** What happens to the machines: faults, replacements and upgrades. Each function ends when the cluster has recovered. */
import { machines, upgrades } from '../../../src/core/records/keyspace.ts'
import type { LeaveResponse } from '../../../src/node/api/operation-response-schemas.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { hasAllVoters } from '../helpers/cluster-helpers.ts'
import { machinesRunning } from '../helpers/unit-helpers.ts'
import { isolate, standbysOf } from '../helpers/volume-helpers.ts'
import type { SimulatedMachine } from '../machine.ts'
import { SimulatedProgram } from '../ports/program.ts'
import { fakeBinary, sha256Of } from '../system-images.ts'
import { rootOf, waitFor, waitUntil } from './client.ts'

const units = ['shop-db@1.service', 'shop-web@1.service', 'shop-web@2.service']
/** Old images stay until a tenth of the disk is used. That takes ten images. */
const imageDiskBytes = 400 * 2 ** 20

export class Upkeep {
  readonly #cluster: SimulatedCluster
  /** The machines that have not been replaced. */
  readonly machines: SimulatedMachine[] = []
  #binary = fakeBinary('amd64', '1.0.0')

  /** Create it before the cluster starts. */
  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
    for (const machine of cluster.machines) this.#install(machine)
  }

  #install(machine: SimulatedMachine): void {
    machine.program = new SimulatedProgram(machine, this.#cluster.time, this.#binary)
    machine.recordsMetrics = true
    machine.engine.imageStore.totalBytes = imageDiskBytes
    // A time server keeps the clock right.
    machine.setClockRate(1)
    this.machines.push(machine)
  }

  untilRecovered(): Promise<void> {
    const cluster = this.#cluster
    return waitFor(cluster, () => {
      const problems = hasAllVoters(cluster, 3) ? [] : ['a voter is missing']
      for (const { id, name, process } of this.machines) {
        const status = cluster.records.machines.items.get(machines.key(id))?.value.status
        if (status !== 'ready' || process?.server === undefined)
          problems.push(`${name} is not ready`)
      }
      for (const unit of units)
        if (machinesRunning(cluster, unit).length !== 1) problems.push(`${unit} does not run once`)
      return problems
    })
  }

  async injectFault(machine: SimulatedMachine): Promise<void> {
    const cluster = this.#cluster
    const faults = {
      'power loss': [() => machine.losePower(), () => machine.restorePower()],
      crash: [() => machine.crash(), () => machine.startIfStopped()],
      pause: [() => machine.pause(), () => machine.resume()],
      partition: [() => isolate(cluster, machine), () => cluster.network.healAll()],
    } as const
    const [name, [begin, end]] = cluster.random.pick(Object.entries(faults))
    cluster.timeline.addLine(machine.name, name)
    begin()
    await cluster.runFor(cluster.random.integer(500, 6000))
    end()
    await cluster.runFor(2000)
    await this.untilRecovered()
  }

  /** A new machine joins. The old one is drained, and leaves. */
  async replace(old: SimulatedMachine): Promise<void> {
    const cluster = this.#cluster
    const token = await rootOf(cluster).createToken({ role: 'machine', roleCeiling: 'voter' })
    const machine = cluster.addMachine(token)
    this.#install(machine)
    machine.start()
    await this.untilRecovered()
    const path = `/v1/machines/${old.id}`
    await rootOf(cluster).request('POST', `${path}/drain`, {})
    await waitFor(cluster, async () => {
      await cluster.runFor(500)
      const { value } = await rootOf(cluster).call('POST', `${path}/leave`, {})
      return (value as LeaveResponse).isDone ? [] : [`${old.name} stays: ${JSON.stringify(value)}`]
    })
    old.losePower()
    this.machines.splice(this.machines.indexOf(old), 1)
    await this.untilRecovered()
    await waitUntil(cluster, 'the volume has its copy', () => standbysOf(cluster) !== undefined)
  }

  async upgrade(version: string): Promise<void> {
    const cluster = this.#cluster
    const binary = fakeBinary('amd64', version)
    const sha256 = sha256Of(binary)
    const url = `/v1/upgrade?sha256=${sha256}&size=${binary.length}&interval=1000`
    await rootOf(cluster).request('POST', url, binary)
    await waitUntil(cluster, 'the upgrade is done', () => {
      const stored = cluster.records.get(upgrades.key('current'))
      const isDone = stored !== undefined && upgrades.read(stored)?.value.state === 'done'
      return isDone && this.machines.every(({ program }) => program?.sha256 === sha256)
    })
    this.#binary = binary
    await this.untilRecovered()
  }
}
