/**
 * The configuration of `jangada daemon`, `init` and `join`, which the CLI reads from the command line. Paths are absolute.
 */

/**
 * The ports of a node: `plain` is for HTTP without TLS, `api` for the API with TLS, and `peer` for
 * the other machines of the cluster. Tests override the defaults. All machines of a cluster use the same peer port.
 */
export interface Ports {
  readonly plain: number
  readonly api: number
  readonly peer: number
}

export const defaultPorts: Ports = { plain: 7380, api: 7381, peer: 7382 }
export const defaultStateDirectory = '/var/lib/jangada'
export const defaultSocketPath = '/run/jangada/jangada.sock'
export const defaultDockerSocket = '/var/run/docker.sock'

export interface MachineConfig {
  readonly stateDirectory: string
  /** The name of the machine; if undefined, the host name is used. */
  readonly name: string | undefined
  /**
   * The IPv4 address at which other machines reach this one; if undefined, the address that connects this
   * machine with its cluster is used.
   */
  readonly address: string | undefined
  readonly ports: Ports
}

export interface InitConfig extends MachineConfig {
  /** The number of voters that the cluster should have. */
  readonly voters: 1 | 3 | 5 | 7
  /**
   * How machines that boot over the network are admitted. `sticky`: an operator admits each machine once. `approve`: an
   * operator admits each boot. `auto`: machines are admitted immediately.
   */
  readonly admission: 'sticky' | 'approve' | 'auto'
}

export interface JoinConfig extends MachineConfig {
  /** `HOST` or `HOST:PORT` of the API of any machine in the cluster. */
  readonly host: string
  readonly token: string
}

export interface UpConfig extends MachineConfig {
  readonly socketPath: string
  readonly dockerSocket: string
  /** If false, a deadlocked container engine is only reported. */
  readonly allowsEngineRestart: boolean
  /** A directory on btrfs in which to create the pool of volumes. */
  readonly volumePool?: string
  /** The free space that a pool in a file keeps. */
  readonly volumePoolRoomBytes?: number
  readonly metadata: Readonly<Record<string, string>>
  /** The interfaces on which this node serves network boot; empty disables network boot. */
  readonly bootLinks: readonly string[]
  /** Additional kernel arguments for the machines that boot from this one. */
  readonly kernelArguments: readonly string[]
  readonly logLevel: 'debug' | 'info' | 'warn' | 'error'
  /**
   * The cluster to join first when the state directory is empty. The token is read only for that join, so its file may
   * be deleted afterwards.
   */
  readonly join: { readonly host: string; readonly readToken: () => Promise<string> } | undefined
}

/**
 * Returns the configuration if `argv` is `daemon --state-dir /PATH`, the command line of jangada.service without further
 * options. Such a node needs none of the CLI, which would take a tenth of its start.
 */
export function plainUpConfig(argv: readonly string[]): UpConfig | undefined {
  const [command, option, stateDirectory = ''] = argv
  const isPlain = argv.length === 3 && command === 'daemon' && option === '--state-dir'
  if (!isPlain || !/^(?:\/[\w-]+)+$/.test(stateDirectory)) return undefined
  return {
    stateDirectory,
    name: undefined,
    address: undefined,
    ports: defaultPorts,
    socketPath: defaultSocketPath,
    dockerSocket: defaultDockerSocket,
    allowsEngineRestart: true,
    metadata: {},
    bootLinks: [],
    kernelArguments: [],
    logLevel: 'info',
    join: undefined,
  }
}
