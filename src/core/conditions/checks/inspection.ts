/**
 * What a machine has found out about itself for `init`, `join` and `doctor`. It has no free text, and the node that
 * asks writes the findings. So a stolen worker cannot make an operator run a command of its choice.
 */
import * as Type from 'typebox'

/** The programs that the node runs, with their Debian packages. */
export const packageOfProgram = {
  ip: 'iproute2',
  bridge: 'iproute2',
  ss: 'iproute2',
  nft: 'nftables',
  'iptables-restore': 'iptables',
  conntrack: 'conntrack',
  wg: 'wireguard-tools',
  flock: 'util-linux',
} as const
type Program = keyof typeof packageOfProgram
export const programs = Object.keys(packageOfProgram) as Program[]

/** Options of the kernel's configuration, without `CONFIG_`. */
export const kernelOptions = ['VXLAN', 'NF_TABLES', 'NFT_NAT', 'NFT_CT', 'WIREGUARD'] as const
export const cgroupControllers = ['cpu', 'memory', 'pids'] as const

/** Turns a version or a path into a word that is safe in a shell. */
export const toWord = (text: string): string => text.replace(/[^\w./+-]/g, '_').slice(0, 128)
const word = Type.String({ pattern: '^[A-Za-z0-9_./+-]{0,128}$' })
const percent = Type.Number({ minimum: 0, maximum: 100 })
const someOf = <Values extends string[]>(values: readonly [...Values]) =>
  Type.Array(Type.Enum<Values>(values), { maxItems: values.length })

export const inspectionSchema = Type.Object({
  isRoot: Type.Boolean(),
  kernel: word,
  /** Absent if the engine does not answer. */
  engine: Type.Optional(
    Type.Object({
      version: word,
      liveRestore: Type.Boolean(),
      unsupported: Type.Optional(Type.Enum(['Podman', 'NftablesBackend'])),
    }),
  ),
  missingPrograms: someOf(programs),
  /** Empty if the kernel's configuration cannot be read. */
  missingKernelOptions: someOf(kernelOptions),
  missingControllers: someOf(cgroupControllers),
  /** Ports of the node on which another program listens. Empty while the node runs. */
  takenPorts: Type.Array(Type.Integer(), { maxItems: 3 }),
  /** Absent if systemd cannot tell. */
  isClockSynchronised: Type.Optional(Type.Boolean()),
  /** Of the state directory, or of its nearest ancestor that exists. */
  stateDisk: Type.Object({
    path: word,
    isWritable: Type.Boolean(),
    /** Absent if the file system reports no size. */
    use: Type.Optional(
      Type.Object({ freeBytes: Type.Number(), bytesPercent: percent, inodesPercent: percent }),
    ),
  }),
})
export type Inspection = Type.Static<typeof inspectionSchema>
