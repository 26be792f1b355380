/**
 * The other DHCP servers that this node has found, by subnet. They are saved to a file because, after a power cut,
 * this node often starts before the office router, and must not assign addresses in its place.
 */
import { fromUtf8, utf8 } from '../../base/bytes.ts'
import { describeError } from '../../base/errors.ts'
import { formatIpv4, formatSubnet, parseIpv4 } from '../../base/ipv4.ts'
import type { Ipv4, Subnet } from '../../base/ipv4.ts'
import { type Disk, replaceFile } from '../../ports/disk.ts'
import type { Log } from '../../ports/log.ts'

export interface KnownServers {
  get(subnet: Subnet): Ipv4 | undefined
  /** Undefined: no other server answers any more. Never throws. A failed write is repeated at the next call. */
  set(subnet: Subnet, server: Ipv4 | undefined): void
}

const file = 'dhcp-servers'
/** Exceeds the number of boot links on any machine. The subnet that was added first is forgotten first. */
const subnetsMax = 32

export async function openKnownServers(disk: Disk, log: Log): Promise<KnownServers> {
  let storedText = await readText(disk, log)
  const servers = new Map(storedText.split('\n').flatMap(parseLine))
  const store = async (): Promise<void> => {
    const text = [...servers]
      .map(([subnet, server]) => `${subnet} ${formatIpv4(server)}\n`)
      .join('')
    if (text === storedText) return
    try {
      await replaceFile(disk, file, utf8(text))
      storedText = text
    } catch (error) {
      log.warn('cannot store the other DHCP servers', { cause: describeError(error) })
    }
  }
  let lastWrite = Promise.resolve()
  return {
    get: (subnet) => servers.get(formatSubnet(subnet)),
    set: (subnet, server) => {
      if (server === undefined) servers.delete(formatSubnet(subnet))
      else servers.set(formatSubnet(subnet), server)
      const [oldest] = servers.keys()
      if (servers.size > subnetsMax && oldest !== undefined) servers.delete(oldest)
      lastWrite = lastWrite.then(store)
    },
  }
}

async function readText(disk: Disk, log: Log): Promise<string> {
  try {
    return (await disk.exists(file)) ? fromUtf8(await disk.readFile(file)) : ''
  } catch (error) {
    log.warn('cannot read the other DHCP servers', { cause: describeError(error) })
    return ''
  }
}

/** A line such as `192.168.1.0/24 192.168.1.1`. */
function parseLine(line: string): [[subnet: string, server: Ipv4]] | [] {
  const [subnet = '', address = ''] = line.split(' ')
  const server = parseIpv4(address)
  return server === undefined ? [] : [[subnet, server]]
}
