/**
 * Compares the boot servers of a three-node cluster with Debian's: dnsmasq, tftpd-hpa, atftpd
 * and nginx. Each server has the same clients, and the servers take turns.
 */
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { readBootLoaders } from '../../../src/daemon/boot/files.ts'
import { retryJangada } from '../../../src/tools/rack/demo/expected-state.ts'
import type { Rack } from '../../../src/tools/rack/rack.ts'
import { smallImage } from '../../node/assets/small-image.ts'
import type { ClientsResult } from '../../node/boot/dhcp-clients.ts'
import { type Figure, median } from '../figures.ts'
import { withRack } from '../rack.ts'
import {
  addClientAddresses,
  type BootLan,
  bootLink,
  connectClients,
  type Measured,
  measureServers,
  range,
  subnet,
} from './boot-lan.ts'
import { debianCommand, forgetLeases, ports, startDebianServers } from './debian-servers.ts'

const members = ['n1', 'n2', 'n3']
const debianHost = 'n4'
const httpPort = 7380
const compressionMsMax = 600_000

/** Several racks' worth of machines, switched on together. Each machine retries at the same intervals as iPXE. */
const rackMachines = 200
/** In the storm, a new machine starts as soon as fewer than `stormWindow` machines are waiting for an address. */
const stormMachines = 600
const stormWindow = 256
/** More storms would exceed the 3,584 addresses that machines without admission may hold. */
const stormRunsMax = 4

/** The largest file that firmware fetches by TFTP. */
const loaderName = 'grubx64.efi'
const tftpClients = 10
const tftpFilesEach = 2
/** UEFI firmware asks for these options. */
const tftpOptions = ['--option', 'blksize 1468', '--option', 'windowsize 4']

const httpClients = 50
const fileName = 'root.squashfs'
const fileBytes = 24e6

export interface BootBenchOptions {
  readonly runs: number
}

interface Lans {
  readonly own: BootLan
  readonly debian: BootLan
}

/** The result of one server in one run. */
interface Work {
  /** The time per new machine, or per MB. */
  readonly msEach: number
  readonly processorMsEach: number
}

interface Comparison {
  readonly name: string
  readonly other: string
  /** The largest ratio of the times that meets the goal. */
  readonly goal: number
  readonly run: (server: 'jangada' | 'other', run: number) => Promise<Work>
}

export async function benchBoot(
  { runs }: BootBenchOptions,
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  return withRack({ hosts: 4, clusterHosts: members, bootLink }, async (rack) => {
    const lans = {
      own: await connectClients(rack, 'own', members),
      debian: await connectClients(rack, 'debian', [debianHost]),
    }
    const settings = ['dhcp=full', `range=${range.first}-${range.last}`]
    await retryJangada(rack, 'n1', 'subnets', 'set', subnet, ...settings)
    const files = await prepareFiles(rack)
    const loader = readBootLoaders().get(loaderName) ?? new Uint8Array()
    const loaderFile = path.join(rack.spec.stateDir, loaderName)
    await writeFile(loaderFile, loader)
    await startDebianServers(rack, debianHost, [loaderFile, files.path])
    await untilCompressed(rack)
    progress(`${rackMachines} machines are switched on within a second`)
    const together = await runMachines(rack, lans.own, [rackMachines, 0])
    const { withoutAddress, seconds } = together.result
    const figures: Figure[] = [
      figure('machines without an address, of 200', '', [withoutAddress], 0),
      figure('the last of 200 has its address', 's', [seconds], Infinity),
    ]
    figures.push(...(await compare(dhcp(rack, lans), Math.min(runs, stormRunsMax), progress)))
    // From now on, the clients have addresses. A node serves boot files only to booting machines, which it recognizes
    // by their addresses.
    const addresses = together.result.addresses.slice(0, httpClients)
    for (const lan of Object.values(lans)) await addClientAddresses(lan, addresses)
    for (const comparison of [
      tftp(rack, lans, loader.length, {
        name: 'TFTP without options',
        other: 'tftpd-hpa',
        options: [],
      }),
      tftp(rack, lans, loader.length, {
        name: 'TFTP with windows',
        other: 'atftpd',
        options: tftpOptions,
      }),
      http(rack, lans, { sha256: files.sha256, addresses }),
    ]) {
      figures.push(...(await compare(comparison, runs, progress)))
    }
    return figures
  })
}

const figure = (
  name: string,
  unit: Figure['unit'],
  samples: readonly number[],
  goal: number,
): Figure => ({ name, unit, value: median(samples), goal, samples })

async function compare(
  { name, other, goal, run }: Comparison,
  runs: number,
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  const ratios: number[] = []
  const processorRatios: number[] = []
  // The first run is not counted, because V8 has not compiled the code yet.
  for (let at = 0; at <= runs; at += 1) {
    const [own, others] = [await run('jangada', at), await run('other', at)]
    const text = ({ msEach, processorMsEach }: Work): string =>
      `${msEach.toFixed(2)} ms (${processorMsEach.toFixed(2)} ms of a processor)`
    progress(`${name}, run ${at} of ${runs}: Jangada ${text(own)}, ${other} ${text(others)}`)
    if (at === 0) continue
    ratios.push(own.msEach / others.msEach)
    processorRatios.push(own.processorMsEach / others.processorMsEach)
  }
  return [
    figure(`${name}: time, ratio to ${other}`, 'x', ratios, goal),
    figure(`${name}: processor time, ratio to ${other}`, 'x', processorRatios, Infinity),
  ]
}

/** Imports an image with one large file. The returned `path` is a copy of that file. */
async function prepareFiles(
  rack: Rack,
): Promise<{ readonly path: string; readonly sha256: string }> {
  // Bytes without a pattern, as in a compressed image.
  const content = new Uint32Array(fileBytes / 4).map((_, at) => Math.imul(at + 1, 0x9e3779b1))
  const bytes = new Uint8Array(content.buffer)
  const file = path.join(rack.spec.stateDir, fileName)
  await writeFile(file, bytes)
  const small = new Uint8Array(1)
  const contents = { vmlinuz: small, 'initrd.img': small, [fileName]: bytes }
  const image = await smallImage(rack.spec.stateDir, contents)
  await retryJangada(rack, 'n1', 'image', 'import', image.file, '--sha256', image.sha256)
  const { sha256 = '' } = image.manifest.files.find(({ name }) => name === fileName) ?? {}
  return { path: file, sha256 }
}

/** Each node compresses its binary once, after its first start. */
async function untilCompressed(rack: Rack): Promise<void> {
  const wait = 'until ls /var/lib/jangada/compressed-binary/*.zst; do sleep 0.5; done'
  for (const host of members) {
    await rack.sh(host, ['sh', '-c', wait], { timeoutMs: compressionMsMax })
  }
}

async function runMachines(
  rack: Rack,
  lan: BootLan,
  args: readonly number[],
): Promise<{ readonly result: ClientsResult; readonly processorSeconds: number }> {
  const script = path.join(import.meta.dirname, '../../node/boot/dhcp-clients.ts')
  const argv = [process.execPath, script, ...args.map(String)]
  const { output, processorSeconds } = await measureServers(rack, lan, argv)
  const result = JSON.parse(output) as ClientsResult
  if (result.duplicates > 0) throw new Error('two machines have got the same address')
  return { result, processorSeconds }
}

const dhcp = (rack: Rack, { own, debian }: Lans): Comparison => ({
  name: 'DHCP, a new machine',
  other: 'dnsmasq --no-ping',
  goal: 1 / 3,
  run: async (server, run) => {
    if (server === 'other') await forgetLeases(rack, debianHost)
    const first = rackMachines + run * stormMachines
    const lan = server === 'jangada' ? own : debian
    const measured = await runMachines(rack, lan, [stormMachines, first, stormWindow])
    const { clients, withoutAddress, seconds } = measured.result
    if (server === 'jangada' && withoutAddress > 0) {
      throw new Error(`DHCP: ${withoutAddress} machines got no address`)
    }
    return workOf({ ...measured, seconds }, clients - withoutAddress)
  },
})

const tftp = (
  rack: Rack,
  { own, debian }: Lans,
  loaderBytes: number,
  { name, other, options }: Pick<Comparison, 'name' | 'other'> & { readonly options: string[] },
): Comparison => ({
  name: `${name}, a MB`,
  other,
  goal: 1,
  run: async (server) => {
    const lan = server === 'jangada' ? own : debian
    const port = server === 'other' && other === 'atftpd' ? ports.atftpd : ports.tftpd
    const file = ['--get', '--remote-file', loaderName, '--local-file', '/dev/null']
    const get = [...(await debianCommand('usr/bin/atftp')), ...options, ...file]
    const counts = [tftpClients, tftpFilesEach].map(String)
    const argv = ['sh', '-c', tftpScript, 'clients', ...counts, ...get, lan.address, String(port)]
    const measured = await measureServers(rack, lan, argv)
    const files = tftpClients * tftpFilesEach
    if (measured.output !== 'ok\n'.repeat(files)) throw new Error(`TFTP: ${measured.output}`)
    return workOf(measured, (loaderBytes * files) / 1e6)
  },
})

/** $1 clients run at the same time, and each runs the rest of the arguments $2 times. */
const tftpScript = `
clients=$1 files=$2
shift 2
for client in $(seq "$clients"); do
  (for file in $(seq "$files"); do message=$("$@" 2>&1) && echo ok || echo "$message"; done) &
done
wait`

const http = (
  rack: Rack,
  { own, debian }: Lans,
  { sha256, addresses }: { readonly sha256: string; readonly addresses: readonly string[] },
): Comparison => ({
  name: `HTTP, ${httpClients} downloads, a MB`,
  other: 'nginx',
  goal: 2,
  run: async (server) => {
    const lan = server === 'jangada' ? own : debian
    const directory = server === 'jangada' ? `:${httpPort}/boot/${sha256}` : ''
    const url = `http://${lan.address}${directory}/${fileName}`
    const each = addresses.flatMap((address) => [
      ...['--next', '--fail', '--silent', '--show-error', '--interface', address],
      ...['--output', '/dev/null', '--write-out', '%{size_download}\\n', url],
    ])
    const argv = ['curl', '--parallel', '--parallel-immediate', ...each.slice(1)]
    const measured = await measureServers(rack, lan, argv)
    if (measured.output !== `${fileBytes}\n`.repeat(httpClients)) {
      throw new Error(`HTTP: ${measured.output}`)
    }
    return workOf(measured, (fileBytes * httpClients) / 1e6)
  },
})

const workOf = ({ seconds, processorSeconds }: Omit<Measured, 'output'>, count: number): Work => ({
  msEach: (seconds * 1000) / count,
  processorMsEach: (processorSeconds * 1000) / count,
})
