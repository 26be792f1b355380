/** A boot node without a network, for requests to `/boot/…`. */
import { createHmac } from 'node:crypto'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { stageText } from '../../../src/core/netboot/boots/boot.ts'
import type { Mac } from '../../../src/core/netboot/hardware.ts'
import { makeNonce } from '../../../src/core/netboot/nonce.ts'
import { defaultProfile } from '../../../src/core/netboot/profiles/profile.ts'
import { readScriptTemplates } from '../../../src/daemon/boot/files.ts'
import type { BootAssets } from '../../../src/node/boot/boot-decision.ts'
import { BootTimeline } from '../../../src/node/boot/boot-timeline.ts'
import { Downloads } from '../../../src/node/boot/downloads.ts'
import { bootRoutes } from '../../../src/node/boot/http.ts'
import type { BootHttpOptions, BootRequest, BootResponse } from '../../../src/node/boot/http.ts'
import { ip, mac } from '../../core/netboot/clients.ts'
import { makeBootLink } from './boot-link.ts'
import { quietLog } from './simulated-link.ts'

const link = makeBootLink('10.77.0.10', 24)
export const address = ip('10.77.0.150')
export const digestOf = (digit: string): string => digit.repeat(64)
/** Boot files by digest. */
const files = new Map([
  [digestOf('1'), utf8('the kernel')],
  [digestOf('2'), utf8('the initramfs')],
  [digestOf('3'), utf8('the root image')],
])
export const kernelPath = `/boot/${digestOf('1')}/vmlinuz`
export const binary = utf8('the agent')

export const assets: BootAssets = {
  image: async (name) => ({
    sha256: digestOf('0'),
    manifest: {
      format: 1,
      name,
      version: '1',
      kernel: '6.1',
      architecture: 'amd64',
      bootArguments: 'quiet',
      files: [...files].map(([sha256, { length }], at) => ({
        name: ['vmlinuz', 'initrd.img', 'root.squashfs'][at] ?? '',
        sha256,
        size: length,
      })),
    },
  }),
  stat: async (sha256) => {
    const file = files.get(sha256)
    return file === undefined ? undefined : { size: file.length }
  },
  open: async (sha256, range) => {
    const { start = 0, end = 0 } = range ?? {}
    const file = files.get(sha256) as Uint8Array
    return {
      size: file.length,
      start,
      end,
      chunks: pieces(file.subarray(start, end)),
      close: async () => {},
    }
  },
}

export async function* pieces(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += 4) yield bytes.subarray(at, at + 4)
}

export const crypto = {
  hmacSha256: (key: Uint8Array, bytes: Uint8Array) =>
    createHmac('sha256', key).update(bytes).digest(),
}
export const nonceKey = new Uint8Array(32)

/** The MAC address of the machine that keeps its state on disk. Tests may change it. */
export const machineWithDisk: { mac: Mac | undefined } = { mac: undefined }

export interface Node {
  readonly timeline: BootTimeline
  readonly stages: () => readonly string[]
  readonly ask: (request: Partial<BootRequest>) => Promise<BootResponse>
}

export function fakeBoots(isInProgress: boolean): BootHttpOptions['boots'] {
  const otherSystems = new Set<Mac>()
  return {
    isInProgress: () => isInProgress,
    machineAt: (client, bindings) => {
      const found = bindings.lookupAddress(client)
      return found && { mac: found, hasForeignAddress: false }
    },
    setOtherSystem: (machine) => void otherSystems.add(machine),
    startsOtherSystem: (machine) => otherSystems.has(machine),
  }
}

export const cluster: BootHttpOptions['cluster'] = {
  profileFor: async () => ({ ...defaultProfile, needsSerial: false }),
  hostnameFor: () => undefined,
  joinAddresses: () => ['10.77.0.10:7382'],
  caPin: () => 'ab'.repeat(32),
  clusterId: 'c1'.repeat(16),
  bootNodeAddresses: () => [],
  architecture: 'amd64',
  storedBinary: () => undefined,
  isBootNodeBinary: (sha256) => sha256.startsWith('1'),
  otherBootNodes: () => [ip('10.77.0.11')],
  machineAddresses: () => [],
  dhcpSubnets: () => [],
  bootDriveCount: (machine) => (machine.mac === machineWithDisk.mac ? 2 : 0),
}

export const clock: BootHttpOptions['clock'] = {
  monotonicMs: () => 0,
  wallMs: () => 1_700_000_000_000,
  after: () => ({ cancel: () => {} }),
  atEndOfLoopTurn: () => {},
}

export function makeBootNode(changes: Partial<BootHttpOptions> = {}): Node {
  const timeline = new BootTimeline()
  const routes = bootRoutes({
    links: new Set([link]),
    relayedSubnets: () => [],
    bindings: { lookupAddress: (client) => (client === address ? mac : undefined) },
    cluster,
    assets,
    binary: {
      sha256: digestOf('b'),
      size: binary.length,
      open: ({ start, end }) => pieces(binary.subarray(start, end)),
    },
    loaders: new Map([
      ['grubx64.efi', utf8('the loader')],
      ['grub/grub.cfg', utf8('its configuration')],
    ]),
    templates: readScriptTemplates(),
    clock,
    log: quietLog,
    boots: fakeBoots(true),
    createNonce: async (machine) => makeNonce(crypto, nonceKey, machine, 1_700_000_000),
    isUnusedNonce: async () => false,
    downloads: new Downloads(),
    metrics: { count: () => {}, gauge: () => {}, observe: () => {} },
    httpPort: 7380,
    onBootStep: timeline.recordStep,
    ...changes,
  })
  const defaults: BootRequest = {
    method: 'GET',
    path: '/boot/script.ipxe',
    query: new Map([['mac', mac]]),
    remoteAddress: '10.77.0.150',
    localAddress: '10.77.0.10',
    headers: {},
    resetConnection: undefined,
  }
  return {
    timeline,
    stages: () => timeline.boots.flatMap((boot) => boot.stages.map(stageText)),
    ask: (request) => routes({ ...defaults, ...request }),
  }
}
