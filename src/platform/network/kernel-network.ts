/**
 * Implements `ports/KernelNetwork`, without starting a program. Notifications only wake the process. Their content is
 * ignored, because one transaction can have thousands, and the kernel drops those that do not fit.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import os from 'node:os'
import type * as Koffi from 'koffi'
import { JangadaError } from '../../base/errors.ts'
import { isIn, parseIpv4, parseSubnet, unspecified } from '../../base/network/ipv4.ts'
import type { KernelChange, KernelNetwork } from '../../ports/network/kernel-network.ts'
import { jangadaBridgePrefix } from '../docker/bridges.ts'
import { hasEngineFirewallRules } from '../engine/firewall.ts'
import { enablesForwarding, readEngineSettings } from '../engine/settings.ts'
import { loadKoffi } from '../koffi.ts'
import { loadSocketCalls, type SocketCalls } from '../sockets/socket-calls.ts'
import { networkInterfaces } from './interfaces.ts'
import { openNetlink } from './netlink.ts'

const NETLINK_ROUTE = 0
const NETLINK_NETFILTER = 12
/** The bits of RTNLGRP_LINK, and of RTNLGRP_IPV4_IFADDR, _ROUTE, _RULE and _NETCONF. */
const routeGroups = 0x1 | 0x10 | 0x40 | 0x80 | 0x80_0000
/** The bit of NFNLGRP_NFTABLES. */
const nftablesGroup = 0x40
/** `struct nlmsghdr` with NFT_MSG_GETTABLE and NLM_F_REQUEST | NLM_F_DUMP, then `struct nfgenmsg` for all families. */
const listTablesRequest = Buffer.from('14000000010a0103000000000000000000000000', 'hex')
const NFT_MSG_NEWTABLE = 0x0a00
/** In a message about a table. Its first attribute is its name. */
const offsets = { type: 4, family: 16, name: 24 } as const
/** The kernel sends no larger datagram in a dump. */
const datagramBytesMax = 32_768
/** These bound the work during a flood of changes. */
const collectMs = 20
const datagramsMax = 256

/** The service's sandbox protects `ip_forward`. `all/forwarding` in this directory is the same setting. */
const settingsDirectory = '/proc/sys/net/ipv4/conf'

/** The garbage collector would close a handle without a reference. */
const handles: Koffi.node.PollHandle[] = []

/** See `loadKoffi` for `codeDirectory`. `engineRoot` is the path at which this process sees the engine's `/`. */
export const systemKernelNetwork = (codeDirectory: string, engineRoot = '/'): KernelNetwork => ({
  watch: (listener) => watch(codeDirectory, listener),
  restoreForwarding: (addresses) => restoreForwarding(addresses, engineRoot),
})

function watch(codeDirectory: string, listener: (change: KernelChange) => void): void {
  const calls = loadSocketCalls(codeDirectory)
  const buffer = Buffer.alloc(datagramBytesMax)
  const sockets = [
    openNetlink(calls, NETLINK_NETFILTER, nftablesGroup),
    openNetlink(calls, NETLINK_ROUTE, routeGroups),
  ]
  const requests = openNetlink(calls, NETLINK_NETFILTER, 0)
  const readPresent = (): ReadonlySet<string> => {
    const found = listOwnTables(calls, requests, buffer)
    if (!isForwardingOff('all')) found.add('forwarding')
    return found
  }
  let present = readPresent()
  for (const socket of sockets) {
    const onReadable = (): void => {
      handle.stop()
      setTimeout(report, collectMs).unref()
    }
    const report = (): void => {
      drain(calls, socket, buffer)
      handle.start(onReadable)
      const before = present
      present = readPresent()
      listener(before.isSubsetOf(present) ? 'other' : 'loss')
    }
    const handle = loadKoffi(codeDirectory).node.poll(socket, onReadable)
    handle.unref()
    handles.push(handle)
  }
}

function drain(calls: SocketCalls, socket: number, buffer: Buffer): void {
  for (let count = 0; count < datagramsMax; count += 1) {
    const hasFailed = calls.recv(socket, buffer, 1, 0) < 0
    if (hasFailed && calls.errno() !== os.constants.errno.ENOBUFS) return
  }
}

/** The kernel answers within the calls, and does not wait for a transaction. */
function listOwnTables(calls: SocketCalls, socket: number, buffer: Buffer): Set<string> {
  const tables = new Set<string>()
  calls.send(socket, listTablesRequest, listTablesRequest.length, 0)
  for (;;) {
    const length = calls.recv(socket, buffer, buffer.length, 0)
    if (length <= 0) return tables
    for (let at = 0; at + offsets.name < length; at += buffer.readUInt32LE(at)) {
      if (buffer.readUInt16LE(at + offsets.type) !== NFT_MSG_NEWTABLE) break
      const start = at + offsets.name
      const name = buffer.toString('latin1', start, buffer.indexOf(0, start))
      if (name.startsWith('jangada')) tables.add(`${buffer[at + offsets.family]} ${name}`)
    }
  }
}

/** False if the link is gone. Unlike a write, a read waits for no lock of the kernel. */
function isForwardingOff(link: string): boolean {
  try {
    return readFileSync(`${settingsDirectory}/${link}/forwarding`, 'utf8').trim() === '0'
  } catch {
    return false
  }
}

/** The setting of the link on which a packet arrives decides. A change of `all` overwrites that of every link. */
async function restoreForwarding(addresses: readonly string[], root: string): Promise<boolean> {
  const links = readdirSync(settingsDirectory)
    .filter((name) => name === 'docker0' || name.startsWith(jangadaBridgePrefix))
    .concat(linksTo(addresses))
    .filter(isForwardingOff)
  if (links.length === 0) return false
  if (!enablesForwarding(await readEngineSettings(root))) {
    const message = `it is off on ${links.join(', ')}, and the engine's "ip-forward" is false`
    throw new JangadaError('JGD_CONFLICT', message)
  }
  // Without the engine's rules, the machine would be an open router. The engine's restart restores both.
  if ((await hasEngineFirewallRules(root)) === false)
    throw new JangadaError(
      'JGD_CONFLICT',
      "the engine's firewall rules are missing too; restart the engine",
    )
  for (const link of ['all', ...links])
    if (isForwardingOff(link)) await writeFile(`${settingsDirectory}/${link}/forwarding`, '1')
  return true
}

const linksTo = (addresses: readonly string[]): readonly string[] =>
  Object.entries(networkInterfaces()).flatMap(([name, entries = []]) => {
    const subnets = entries.flatMap((each) =>
      each.internal ? [] : (parseSubnet(each.cidr ?? '') ?? []),
    )
    const isUsed = addresses.some((address) =>
      subnets.some((subnet) => isIn(subnet, parseIpv4(address) ?? unspecified)),
    )
    return isUsed ? name : []
  })
