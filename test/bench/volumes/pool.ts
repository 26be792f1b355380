/**
 * Measures what the pool costs PostgreSQL under pgbench. The same server runs on each kind of storage in turn.
 *
 * The computer has no spare disk for a real btrfs file system. So btrfs and ext4 each get a loop device with direct
 * I/O, and are compared with each other.
 */
import type { Rack } from '../../../rack/rack.ts'
import {
  loadPostgresqlImage,
  postgresqlImage,
  postgresqlServer,
} from '../../long/machines/postgresql-image.ts'
import { waitFor } from '../../scenarios/rack-fixture.ts'
import { runOn, waitForCopy } from '../../scenarios/volume-fixture.ts'
import type { Progress } from '../benchmark.ts'
import { type Figure, median, singleFigure } from '../figures.ts'
import { createSubject } from './subject.ts'

const clientCounts = [1, 8]

interface Storage {
  readonly name: string
  readonly directory: string
  /** The name of the storage with which it is compared. */
  readonly peer?: string
}

export async function benchPool(
  rack: Rack,
  { runs, seconds }: { readonly runs: number; readonly seconds: number },
  progress: Progress,
): Promise<Figure[]> {
  const { host, storages } = await createStorages(rack)
  await loadPostgresqlImage(rack, [host], progress)
  const samples: { storage: string; clients: number; rate: number }[] = []
  for (let run = 0; run < runs; run += 1) {
    for (const { name: storage, directory } of storages) {
      const rates = await runPgbench(rack, host, directory, seconds)
      progress(`${storage}: ${rates.map(Math.round).join(' and ')} transactions a second`)
      samples.push(
        ...clientCounts.map((clients, at) => ({ storage, clients, rate: rates[at] ?? NaN })),
      )
    }
  }
  return clientCounts.flatMap((clients) => {
    const rateOn = (name: string): number =>
      median(
        samples.flatMap((each) =>
          each.storage === name && each.clients === clients ? each.rate : [],
        ),
      )
    return storages.map(({ name, peer }) => {
      const title = `pgbench, ${clients} client${clients === 1 ? '' : 's'}, ${name}`
      return peer === undefined
        ? singleFigure(`${title}: transactions a second`, '', rateOn(name))
        : singleFigure(`${title}: time, ratio to ext4`, 'x', rateOn(peer) / rateOn(name))
    })
  })
}

async function createStorages(rack: Rack): Promise<{ host: string; storages: Storage[] }> {
  const host = 'n2'
  const inPool = async (name: string, copies: number): Promise<Storage> => {
    const subject = await createSubject(rack, 0)
    if ((await subject.locate()).host !== host)
      await runOn(rack, 'n1', `jangada volume move ${subject.volume} ${host}`)
    await subject.pool(copies, 10)
    if (copies > 1) await waitForCopy(rack, subject.volume)
    return { name, directory: (await subject.locate()).directory, peer: 'ext4' }
  }
  const onDevice = async (type: string, options: string): Promise<Storage> => {
    const directory = `/var/lib/docker/${type}`
    const script = `fallocate -l 4G $1.img; mkfs.${type} -q ${options} $1.img; mkdir $1
      mount -o loop,noatime,nodiscard $1.img $1; losetup --direct-io=on "$(findmnt -no SOURCE $1)"`
    await runOn(rack, host, script, directory)
    return { name: `${type} on a loop device`, directory }
  }
  const device = await onDevice('ext4', '-E nodiscard,lazy_itable_init=0,lazy_journal_init=0')
  const storages = [
    { name: 'ext4', directory: '/var/lib/docker/plain' },
    await inPool('pool in a file', 1),
    await inPool('the same with a standby', 2),
    device,
    { ...(await onDevice('btrfs', '-K -m single -O ^no-holes')), peer: device.name },
  ]
  return { host, storages }
}

/** Resolves with the transactions a second, for each number of clients. */
async function runPgbench(
  rack: Rack,
  host: string,
  directory: string,
  seconds: number,
): Promise<number[]> {
  const start = `docker run -d --name server --network none -v "$1:/data" ${postgresqlImage} sh -ec "$2"`
  await runOn(rack, host, start, directory, postgresqlServer())
  const inServer = (script: string) => runOn(rack, host, 'docker exec server sh -ec "$1"', script)
  await waitFor(rack, 'PostgreSQL answers', () => inServer('pg_isready'), 250)
  // With fewer branches than clients, the clients would wait for each other's rows.
  await inServer(`pgbench -iq -s ${Math.min(10, seconds)}; psql -c CHECKPOINT; sync -f /data`)
  const rates: number[] = []
  for (const clients of clientCounts) {
    const output = await inServer(`pgbench -c ${clients} -T ${seconds}`)
    rates.push(Number(/^tps = ([\d.]+)/m.exec(output)?.[1]))
  }
  await runOn(rack, host, 'docker rm -f server')
  return rates
}
