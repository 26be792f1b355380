/** Simulated clusters with a target of backups, for tests that use only the command line. */
import { settings, addTarget, url } from '../../node/backups/fixture.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { request } from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'
import { pipedTerminal } from '../../tools/cli/fixture.ts'
import { jangada } from '../../tools/cli/simulated-environment.ts'

export const keepOne = { keep: { ...settings.keep, last: 1 } }

/** The same as `source` of `node/backups/fixture.ts`, for a cluster that has no target. */
export const fromRepository = (cluster: SimulatedCluster, line: string) =>
  jangada(cluster, `${line} ${url} --s3-endpoint https://s3.test`, {
    terminal: pipedTerminal('correct horse\n'),
    readVariable: (name) => (name.startsWith('AWS_') ? 'key' : undefined),
  })

/** Another cluster that reaches the same repository. */
export async function startNeighbour({ repositories }: SimulatedCluster, seed: number) {
  const cluster = await volumes.startVolumeCluster(3, 0, seed)
  cluster.repositories.all.set(url, repositories.all.get(url)!)
  return cluster
}

/** A cluster in which `db.service` writes to the volume `data`, on its last machine, which is a worker. */
export async function startWithWorker(changes: Parameters<typeof addTarget>[1] = {}) {
  const cluster = await volumes.startVolumeCluster(4, 1)
  const owner = await volumes.startWriter(cluster, `MachineID=${cluster.machines[3]!.id}`)
  await addTarget(cluster, changes)
  return { cluster, owner }
}

/** Deploys a project whose only service writes to these volumes. */
export async function deployProject(
  cluster: SimulatedCluster,
  name: string,
  used: string[],
  service = 'db',
) {
  const services = [{ name: service, file: volumes.writerFile('', used), replicas: 1, ports: [] }]
  await request(cluster, 'PUT', `/v1/projects/${name}`, { services, start: [service], basedOn: 0 })
  await volumes.untilWritten(cluster, used.at(-1))
}

export const linesOf = (cluster: SimulatedCluster, volume = 'data'): string[] => [
  ...(volumes.ownerOf(cluster, volume)?.engine.volumes.read(volume) ?? []),
]

/** Appends a line by which a test knows this data. */
export function mark(cluster: SimulatedCluster, line: string, volume = 'data'): void {
  const lines = volumes.ownerOf(cluster, volume)?.engine.volumes.read(volume) as string[]
  lines.push(line)
}

/** Runs `backup run`, and resolves with the id that it prints. */
export async function backUp(cluster: SimulatedCluster): Promise<string> {
  const { out, err } = await jangada(cluster, 'backup run')
  const id = /ackup ([0-9a-f]{8}) is/.exec(out + err)?.[1]
  if (id === undefined) throw new Error(out + err)
  return id
}
