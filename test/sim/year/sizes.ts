/** Measures the store, the files and the memory of a cluster, and finds what has grown. */
import { systemPrefix } from '../../../src/core/records/keyspace.ts'
import type { SimulatedCluster } from '../cluster.ts'
import type { SimulatedMachine } from '../machine.ts'
import { DirectoryNode } from '../ports/disk/disk-names.ts'
import { boundsOfKept, type Sizes } from './kept.ts'
import { measureMemory } from './memory.ts'

/** Sizes vary with the moment: a table has just doubled, or a number has one more digit. */
function noiseOf(name: string, size: number): number {
  if (name.startsWith('number')) return 2 + size / 10
  return (name.startsWith('bytes of memory') ? 4096 : 512) + size / 4
}

export function findGrowth(before: Sizes, after: Sizes): string[] {
  const bounds = boundsOfKept(before, after)
  return [...after].flatMap(([name, size]) => {
    const earlier = before.get(name) ?? 0
    const usualMax = Math.floor(earlier + noiseOf(name, earlier))
    const sizeMax = bounds.find(([names]) => names.test(name))?.[1](usualMax) ?? usualMax
    return size > sizeMax ? [`${name}: from ${earlier} to ${size}, above ${sizeMax}`] : []
  })
}

export async function measure(cluster: SimulatedCluster): Promise<Sizes> {
  const running = cluster.machines.filter(({ process }) => process !== undefined)
  const parts = [measureCluster(cluster)]
  for (const machine of running) parts.push(await measureMachine(machine))
  const nodes = new Map(running.map(({ name, process }) => [name, process!.node!]))
  for (const holders of (await measureMemory(nodes)).values())
    parts.push(new Map([...holders].map(([name, bytes]) => [`bytes of memory ${name}`, bytes])))
  const sizes = new Map<string, number>()
  for (const [name, size] of parts.flatMap((part) => [...part]))
    sizes.set(name, Math.max(size, sizes.get(name) ?? 0))
  return sizes
}

function count(sizes: Map<string, number>, what: string, bytes: number): void {
  sizes.set(`number of ${what}`, (sizes.get(`number of ${what}`) ?? 0) + 1)
  sizes.set(`bytes of ${what}`, (sizes.get(`bytes of ${what}`) ?? 0) + bytes)
}

function measureCluster({ records, repositories, time }: SimulatedCluster): Sizes {
  const removed = records.machines.values.filter(({ status }) => status === 'left')
  const sizes = new Map([
    ['number of timers', time.pending],
    ['number of removed machines', removed.length],
  ])
  for (const [key, { value }] of records.items) {
    const kind = /^\/jangada\/(trust\/)?[^/]+\/?/.exec(key)?.[0]
    count(
      sizes,
      `records ${key.startsWith(systemPrefix) ? kind : 'of users'}`,
      key.length + value.length,
    )
  }
  for (const [url, { snapshots }] of repositories.all)
    sizes.set(`number of snapshots in ${url}`, snapshots.length)
  return sizes
}

async function measureMachine(machine: SimulatedMachine): Promise<Sizes> {
  const { disk, engine, networks, secretFiles, proxyFiles, blobDirectories } = machine
  const sizes = new Map<string, number>()
  const visit = (path: string): void => {
    if (disk.root.find(path) instanceof DirectoryNode) {
      if (path !== '') count(sizes, `directories ${patternOf(path)}`, 0)
      for (const name of disk.names(path)) visit(path === '' ? name : `${path}/${name}`)
    } else count(sizes, `files ${patternOf(path)}`, disk.fileAt(path).length)
  }
  visit('')
  const store = machine.process?.core?.memberStore?.member.store
  const numbers = {
    'old revisions': store === undefined ? 0 : store.revision - store.compactRevision,
    leases: store?.size.leases ?? 0,
    containers: engine.all.length,
    images: engine.imageStore.list(new Set()).length,
    networks: networks.specs.size,
    volumes: engine.volumes.volumes.size,
    'trees of volumes': engine.volumes.trees.size,
    'snapshots of volumes': engine.volumes.snapshots.size,
    'volumes set aside': engine.volumes.aside.size,
    'directories of results': (await engine.resultDirectories.list()).length,
    'directories of secrets': (await secretFiles.units()).length,
    'directories of blobs': (await blobDirectories.list()).length,
    'files of the proxy': (await proxyFiles.read('jangada-proxy@.service')).size,
  }
  for (const [what, number] of Object.entries(numbers)) sizes.set(`number of ${what}`, number)
  return sizes
}

/** Replaces digests, ids and numbers. */
const patternOf = (path: string): string => path.replaceAll(/[\da-f]{8,}|\d+/g, '*')
