/**
 * A `Draft` collects the settings of a `docker run` line during parsing, and a `RunContext` supplies variables and
 * files to the flags. The flags (`flags.ts`) fill the draft, and `run.ts` makes the `ContainerSpec` from it.
 */
import type { Architecture } from '../../../base/machines/architecture.ts'
import type { BlobMount } from '../../../base/units/blobs.ts'
import type {
  ContainerSpec,
  EndpointSettings,
  HealthConfig,
  HostConfig,
  PortBinding,
} from '../../../base/units/container-spec.ts'
import type { SecretUse } from '../secret-uses.ts'
import type { PullPolicy } from '../types.ts'

export type Mutable<T> = { -readonly [K in keyof T]: T[K] }

export interface Network {
  readonly name: string
  readonly aliases: readonly string[]
  readonly driverOptions: Readonly<Record<string, string>>
  readonly address: NonNullable<EndpointSettings['IPAMConfig']>
}

export interface Draft {
  readonly config: Mutable<Omit<ContainerSpec, 'Image' | 'HostConfig' | 'NetworkingConfig'>>
  readonly hostConfig: Mutable<HostConfig>
  readonly health: Mutable<HealthConfig>
  readonly address: Mutable<NonNullable<EndpointSettings['IPAMConfig']>>
  readonly aliases: string[]
  readonly networks: Network[]
  readonly environmentFromFiles: string[]
  readonly environment: string[]
  readonly labelsFromFiles: string[]
  readonly labels: string[]
  readonly logOptions: string[]
  /**
   * `sysctls`, `storageOptions` and `tmpfs` are pairs of key and value. Each list becomes an object only at
   * the end, because copying an object for each flag would take quadratic time.
   */
  readonly sysctls: [string, string][]
  readonly storageOptions: [string, string][]
  readonly tmpfs: [string, string][]
  readonly anonymousVolumes: string[]
  readonly secrets: SecretUse[]
  readonly blobMounts: BlobMount[]
  readonly portBindings: Record<string, PortBinding[]>
  readonly exposedPorts: Record<string, Record<string, never>>
  /** The number of all published and exposed ports. A port that is named twice counts twice. */
  portsNamed: number
  logDriver: string
  noHealthcheck: boolean
  /** Podman's `--health-interval=disable`. */
  hasManualHealthcheck?: boolean
  name: string | undefined
  pullPolicy: PullPolicy
  architecture?: Architecture | undefined
}

export const newDraft = (): Draft => ({
  config: {},
  hostConfig: {},
  health: {},
  address: {},
  aliases: [],
  networks: [],
  environmentFromFiles: [],
  environment: [],
  labelsFromFiles: [],
  labels: [],
  logOptions: [],
  sysctls: [],
  storageOptions: [],
  tmpfs: [],
  anonymousVolumes: [],
  secrets: [],
  blobMounts: [],
  portBindings: {},
  exposedPorts: {},
  portsNamed: 0,
  logDriver: '',
  noHealthcheck: false,
  name: undefined,
  pullPolicy: 'missing',
})

export type FileRead =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'absent' }
  /**
   * The file has not been read yet, so the flag has no effect. Before a container is created, the whole line
   * is parsed again with the file.
   */
  | { readonly kind: 'later' }

export interface RunContext {
  /** The words are those of `podman run` (see `podman.ts`). */
  readonly isPodman?: boolean
  /** A variable of the unit, which the `docker` command would find in its environment. */
  variable(name: string): string | undefined
  /** Reads the file at this absolute path on the machine. */
  read(path: string): FileRead
}

/** Why a flag's value is invalid. A flag's `apply` function returns a `FlagError`, or undefined on success. */
export type FlagError = string
