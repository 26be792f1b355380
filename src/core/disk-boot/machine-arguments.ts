/** Kernel arguments with which a machine boots from its own disk when no node answers its network boot request. */
import { isPlainArgument } from './boot-state.ts'

export interface MachineAtStart {
  /** The machine uses only a disk with the data of this cluster. */
  readonly clusterId: string
  /** `ADDRESS/PREFIX` */
  readonly address: string
  readonly router: string | undefined
  readonly nameServers: readonly string[]
  readonly hostname: string
  /** The current Unix time. */
  readonly nowSeconds: number
}

/** The C library's resolver uses at most three name servers. */
const nameServersMax = 3

/** `systemd/image/initramfs-disk` reads these arguments. */
export function machineArguments(machine: MachineAtStart): readonly string[] {
  const values = {
    cluster: machine.clusterId,
    clock: String(machine.nowSeconds),
    address: machine.address,
    router: machine.router ?? '',
    dns: machine.nameServers.slice(0, nameServersMax).join(','),
    hostname: machine.hostname,
  }
  return Object.entries(values)
    .filter(([, value]) => value !== '')
    .map(([name, value]) => `jangada.${name}=${value}`)
    .filter(isPlainArgument)
}
