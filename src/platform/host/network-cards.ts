/** Reads the machine's network cards. `root` is `/`, or a directory with a `sys` and a `proc` in it. */
import { readdir, readlink } from 'node:fs/promises'
import path from 'node:path'
import type { NetworkCard } from '../../base/machines/identity.ts'
import { fileExists } from '../files/file-tree.ts'
import { networkInterfaces } from '../network/interfaces.ts'
import { firstLine } from './kernel-files.ts'

interface Interface {
  readonly mac: string
  /** Undefined unless the interface is a network card, physical or virtual, and has an address of its own. */
  readonly permanentMac: string | undefined
  /** A user or program has set the address, and the interface is no bridge or bond, and no port of either. */
  readonly isAssigned: boolean
  readonly isUsb: boolean
  readonly isPort: boolean
}

/**
 * The cards that have a permanent MAC address. A machine that is simulated with a network namespace has no card. In that
 * case explicitly assigned addresses are used: they are equally stable, whereas random addresses change at every start.
 */
export async function readNetworkCards(root: string): Promise<NetworkCard[]> {
  const interfaces = await readInterfaces(root)
  const bootMac = await readBootArgument(root)
  // A BMC gives its host a link-local address.
  const macsInUse = Object.values(networkInterfaces())
    .flatMap((addresses = []) => addresses)
    .filter(({ family, address }) => family === 'IPv4' && !address.startsWith('169.254.'))
    .map(({ mac }) => mac)
  const hasCards = interfaces.some(({ permanentMac }) => permanentMac !== undefined)
  return interfaces.flatMap(({ mac: currentMac, permanentMac, isAssigned, isUsb, isPort }) => {
    const mac = !hasCards && isAssigned ? currentMac : permanentMac
    const isInUse = isPort || macsInUse.includes(currentMac)
    return mac === undefined ? [] : { mac, isUsb, isBootCard: mac === bootMac, isInUse }
  })
}

/**
 * The MAC address of the card with which this machine booted. Undefined if the kernel's command line names none, or if
 * the card has another address in Linux.
 */
export async function readBootCardMac(root: string): Promise<string | undefined> {
  const bootMac = await readBootArgument(root)
  return (await readInterfaces(root)).find(({ mac }) => mac === bootMac)?.mac
}

/** `BOOTIF` has the PXELINUX format, in which type 01 is Ethernet. */
async function readBootArgument(root: string): Promise<string | undefined> {
  const commandLine = (await firstLine(path.join(root, 'proc/cmdline'))) ?? ''
  return /\bBOOTIF=01-([0-9a-f-]{17})\b/i.exec(commandLine)?.[1]?.toLowerCase().replaceAll('-', ':')
}

async function readInterfaces(root: string): Promise<Interface[]> {
  const directory = path.join(root, 'sys/class/net')
  const names = await readdir(directory).catch(() => [])
  const interfaces = await Promise.all(
    names
      .filter((name) => !name.startsWith('jgd-'))
      .map((name) => readInterface(path.join(directory, name))),
  )
  return interfaces.filter(({ mac }) => isMac(mac))
}

/** Values of the kernel's `addr_assign_type`. A dock with MAC pass-through has "stolen" the computer's own address. */
const assignTypes = { permanent: '0', stolen: '2', set: '3' }

async function readInterface(directory: string): Promise<Interface> {
  const at = (name: string): string => path.join(directory, name)
  const [portMac, mac = '', assignType, bus, hasDevice, isPort, ...groups] = await Promise.all([
    // A port of a bond has the address of the bond.
    firstLine(at('bonding_slave/perm_hwaddr')),
    firstLine(at('address')),
    firstLine(at('addr_assign_type')),
    readlink(at('device/subsystem')).catch(() => ''),
    fileExists(at('device')),
    fileExists(at('master')),
    fileExists(at('bridge')),
    fileExists(at('bonding')),
  ])
  const isOwn = assignType === assignTypes.permanent || assignType === assignTypes.stolen
  const ownMac = portMac ?? (isOwn ? mac : undefined)
  return {
    mac: mac.toLowerCase(),
    permanentMac: hasDevice ? ownMac?.toLowerCase() : undefined,
    isAssigned: assignType === assignTypes.set && !isPort && !groups.includes(true),
    isUsb: path.basename(bus) === 'usb',
    isPort,
  }
}

const isMac = (text: string): boolean =>
  /^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/.test(text) && text !== '00:00:00:00:00:00'
