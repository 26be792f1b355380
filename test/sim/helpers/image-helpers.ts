/** A simulated cluster whose machines have different image stores, and units whose tag moves. */
import { SimulatedCluster } from '../cluster.ts'
import { clusterInvariants } from '../invariants/all.ts'
import type { SimulatedMachine } from '../machine.ts'
import type { ImageStoreKind } from '../ports/engine/engine-images.ts'
import { timeoutMs } from './cluster-helpers.ts'
import { machinesRunning, request, unitFile } from './unit-helpers.ts'

export const appImage = 'team/app:latest'

/** One machine for each of `kinds`. Their registries have a first version of `appImage`. */
export async function startImageCluster(...kinds: readonly ImageStoreKind[]) {
  const shape = { machines: kinds.length, voters: 3 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const stores = cluster.machines.map(({ engine }) => engine.imageStore)
  for (const [at, kind] of kinds.entries()) stores[at]!.kind = kind
  /** Returns the new digest. */
  const publish = (image = appImage, base?: string): string =>
    stores.map((store) => store.publish(image, undefined, undefined, base))[0]!
  /** The image id of the unit's container on this machine, once the leader knows of it. Undefined if none starts. */
  const imageOn = async ({ engine }: SimulatedMachine, name: string) => {
    const unit = `${name}.service`
    const find = () => engine.running.find(({ labels }) => labels['jangada.unit'] === unit)
    const runs = () => find() !== undefined && machinesRunning(cluster, unit).length === 1
    if (!(await cluster.runUntil(runs, timeoutMs))) return undefined
    await cluster.runFor(2000)
    return find()?.imageDigest
  }
  /** Starts the unit on this machine, or moves it there. Resolves like `imageOn`. */
  const runOn = async (machine: SimulatedMachine, name: string, image = appImage, flags = '') => {
    const service = 'Restart=always'
    const file = unitFile(`MachineID=${machine.id}`, { image, flags, service })
    const body = { file, desired: 'launched', replace: true }
    await request(cluster, 'PUT', `/v1/units/${name}.service`, body)
    return imageOn(machine, name)
  }
  const stopRegistry = (): void => {
    for (const store of stores) store.isRegistryDown = true
  }
  return { cluster, firstDigest: publish(), publish, imageOn, runOn, stopRegistry }
}
