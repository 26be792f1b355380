/** The options that describe the local machine, shared by `init`, `join`, `daemon` and `snapshot restore`. */
import type { InferredOptionTypes } from 'yargs'
import type { MachineConfig } from '../../../daemon/config.ts'
import { absolutePathOf, type GlobalArguments, usageError } from '../command.ts'
import { text } from '../options.ts'

export const stateDirectoryOption = text(
  'State directory, not shared with other programs (default /var/lib/jangada)',
)

export const machineOptions = {
  'state-dir': stateDirectoryOption,
  name: text('Name of the machine (default: its host name)'),
  address: text(
    'IPv4 address at which other machines reach this one (default: from the routing table)',
  ),
} as const

/** A machine name has the form of a host name, so that tables, files and addresses can contain it. */
const machineName = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/

const ipv4 = /^(?:(?:25[0-5]|2[0-4]\d|1?\d?\d)(?:\.(?!$)|$)){4}$/

/** Excludes 0.0.0.0/8, multicast, and the reserved range with the broadcast address (RFC 6890). */
function isUnicast(address: string): boolean {
  const firstByte = Number.parseInt(address, 10)
  return firstByte > 0 && firstByte < 224
}

/** Throws JGD_USAGE. */
export function machineConfig(
  args: Pick<GlobalArguments, 'environment'> & InferredOptionTypes<typeof machineOptions>,
): MachineConfig {
  const { stateDirectory, ports } = args.environment.defaults
  const { name, address } = args
  if (name !== undefined && !machineName.test(name)) {
    throw usageError(
      `"${name}" is not a valid machine name`,
      'use at most 63 letters, digits, "-", "_" and "."',
    )
  }
  if (address !== undefined && !ipv4.test(address)) {
    throw usageError(`"${address}" is not an IPv4 address`, '"ip addr" lists the addresses')
  }
  if (address !== undefined && !isUnicast(address)) {
    throw usageError(`other machines cannot connect to ${address}`, '"ip addr" lists the addresses')
  }
  return {
    stateDirectory: absolutePathOf(args, 'state-dir') ?? stateDirectory,
    name,
    address,
    ports,
  }
}

/** The next step if the node has not been started. */
export const startHint =
  'next: systemctl enable --now jangada (or "jangada daemon" in the foreground)'

/** The next steps in a new cluster whose node has not been started. */
export const newClusterHints = [startHint, 'then, to add machines: jangada token add --voter']

/** The lines that `init` and `snapshot restore` print after the cluster id. */
export const newClusterLines = (machineId: string, adminToken: string): string[] => [
  `machine ${machineId}`,
  `admin token (not shown again): ${adminToken}`,
]
