/**
 * The input, output, files, time and nodes that the commands use. `src/main.ts` provides them; tests provide
 * only a part.
 */
import type { Architecture } from '../../base/machines/architecture.ts'
import type { ImageManifest, PackOptions } from '../../base/machines/image-manifest.ts'
import type { ResultFile } from '../../base/units/jobs.ts'
import type { InitConfig, JoinConfig, MachineConfig, Ports, UpConfig } from '../../daemon/config.ts'
import type { InspectConfig, LocalCheck } from '../../daemon/machine/inspect.ts'
import type { JoinProgress, InitOutcome } from '../../daemon/membership.ts'
import type { ImageRow } from '../../node/api/response-schemas.ts'
import type { ProjectFiles } from '../../ports/files/blobs.ts'
import type { ConfigFiles } from '../../ports/files/config-files.ts'
import type { HttpClient, NodeTarget } from '../../ports/network/http-client.ts'
import type { Terminal } from '../../ports/terminal.ts'
import type { RecoveryPlan } from '../offline/recover.ts'
import type { RestorePlan } from '../offline/restore.ts'
import type { saveFile } from '../offline/save.ts'
import type { SnapshotReport } from '../offline/snapshot-file.ts'

/** The exit code when a unit is waiting because no machine can run it now. */
export const noMachineCode = 3
/** The exit code that a shell reports for a program killed by SIGINT. */
export const interruptedCode = 130

export interface CliEnvironment {
  /** The version of this program, for example `0.1.0`. */
  readonly version: string
  /**
   * Writes text to standard output or standard error. The text includes its newlines. Commands do not call
   * these functions directly, but use the wrappers in `output-filter.ts`.
   */
  readonly stdout: (text: string) => void
  readonly stderr: (text: string) => void
  /** Writes raw bytes to standard output, for the output of units. Resolves when the stream accepts more. */
  readonly stdoutBytes: (bytes: Uint8Array) => Promise<void>
  readonly stderrBytes: (bytes: Uint8Array) => Promise<void>
  /** Standard output is a terminal. */
  readonly isOutputTty: boolean
  /** Standard error is a terminal. */
  readonly isErrorTty: boolean
  /** The environment variables that `colour.ts` reads. */
  readonly colourVariables: {
    readonly NO_COLOR?: string | undefined
    readonly TERM?: string | undefined
  }
  readonly terminal: Terminal
  readonly defaults: {
    readonly stateDirectory: string
    readonly socketPath: string
    readonly dockerSocket: string
    readonly ports: Ports
    /** From environment variables: `JANGADA_ENDPOINT`, `JANGADA_TOKEN` and `JANGADA_TOKEN_FILE`. */
    readonly endpoint: string | undefined
    readonly token: string | undefined
    readonly tokenFile: string | undefined
    /** From `JANGADA_CONTEXT`. */
    readonly context?: string | undefined
  }
  /** Reads an environment variable whose name the user has given, as in `jangada run -e NAME`. */
  readonly readVariable: (name: string) => string | undefined
  /** Resolves a path against the working directory. */
  readonly absolutePath: (path: string) => string
  readonly configFiles: ConfigFiles
  readonly openNode: (target: NodeTarget) => HttpClient
  /** Undefined when there is no such file. Rejects with JGD_USAGE when it cannot be read. */
  readonly readFile: (path: string) => Promise<string | undefined>
  /** Like `readFile`, without decoding. `text-file.ts` uses it for text that the cluster stores. */
  readonly readBytes: (path: string) => Promise<Uint8Array | undefined>
  /** Reads a page of `documentationFiles`, which is embedded in the binary. */
  readonly readDocumentation: (file: string) => Promise<string>
  /** Creates a file that only this user can read. Rejects with JGD_CONFLICT if the file already exists. */
  readonly createFile: (path: string, text: string) => Promise<void>
  /** Rejects when the file cannot be read. */
  readonly openFile: (path: string) => Promise<CliFile>
  /**
   * Creates a directory with these files. Skips invalid file names, such as `../x`, and resolves with those names.
   * Rejects with JGD_CONFLICT if the directory exists.
   */
  readonly saveFiles: (
    directory: string,
    files: readonly ResultFile[],
  ) => Promise<readonly string[]>
  /** The files and variables that Compose files refer to. */
  readonly projectFiles: () => Promise<ProjectFiles>
  readonly monotonicMs: () => number
  readonly wallMs: () => number
  /** Resolves early when `signal` aborts, unless `ignoresInterrupt` is set. */
  readonly sleep: (ms: number, options?: { readonly ignoresInterrupt: true }) => Promise<void>
  /** A signal that aborts after `ms`. It does not keep the process alive. */
  readonly timeout: (ms: number) => AbortSignal
  /** Aborts on Ctrl-C, on SIGTERM, and when the terminal is closed. */
  readonly signal: AbortSignal
  /**
   * Sets what happens when the output cannot be written. By default, the command continues, so that it never stops
   * halfway through a change. A command whose output may never end must choose an action: `exit` ends the process, and
   * `interrupt` aborts `signal`, so that the command can clean up. A later `exit` does not override `interrupt`.
   */
  whenOutputCloses(action: 'exit' | 'interrupt'): void
  /** Whether a write to standard output has failed, as on a full disk. The cause is on standard error already. */
  readonly isOutputLost: () => boolean
  /** Runs the node until the signal aborts. */
  readonly up: (config: UpConfig) => Promise<void>
  readonly init: (config: InitConfig) => Promise<InitOutcome>
  readonly join: (
    config: JoinConfig,
    progress: JoinProgress,
  ) => Promise<{ readonly clusterId: string; readonly machineId: string }>
  readonly checkMachine: (config: InspectConfig) => Promise<LocalCheck>
  /** The latest lines of this machine's jangada.service. Empty if the journal cannot be read. */
  readonly readServiceLog: () => Promise<readonly string[]>
  /** Resolves to false if jangada.service cannot run the node of this directory. Rejects with JGD_COMMAND_FAILED. */
  readonly startService: (stateDirectory: string) => Promise<boolean>
  /**
   * Accepts this machine's hardware after the disk was moved here from another machine. Resolves with the machine's id.
   * Rejects with JGD_NOT_INITIALIZED.
   */
  readonly acceptHardware: (stateDirectory: string) => Promise<string>
  /**
   * Imports a system image into the state directory, for a node that is not running yet. Rejects like
   * `Assets.importImage`.
   */
  readonly importImage: (
    stateDirectory: string,
    chunks: AsyncIterable<Uint8Array>,
    sha256: string,
    name?: string,
  ) => Promise<ImageRow>
  /** Rejects when the file cannot be read. */
  readonly digestOfFile: (
    path: string,
  ) => Promise<{ readonly sha256: string; readonly size: number }>
  /** Undefined when the file is not an archive. Rejects when it cannot be read. May reject with JGD_IMAGE_FORMAT. */
  readonly readImageManifest: (path: string) => Promise<ImageManifest | undefined>
  readonly imageBuild: (options: ImageBuildOptions) => Promise<CheckedFile>
  /** Rejects like `packImage` of `tools/image`. Also rejects when `signal` aborts. */
  readonly imagePack: (options: PackOptions) => Promise<CheckedFile>
  readonly offline: () => Promise<OfflineAccess>
}

/** Operations on files that need no running node. */
export interface OfflineAccess {
  /** Rejects like `saveSnapshot` of `tools/offline`. */
  readonly save: (
    path: string,
    chunks: AsyncIterable<Uint8Array>,
    options: { readonly replace: boolean },
  ) => Promise<SnapshotReport>
  readonly saveFile: typeof saveFile
  readonly verify: (path: string) => Promise<SnapshotReport>
  /** Creates a new cluster on this machine from a snapshot. Rejects like `init` and `verify`. */
  readonly restore: (path: string, config: MachineConfig) => Promise<RestoredCluster>
  /** `logDirectory`: `wal` (default), or an old Raft log that the node has renamed, such as `wal.aside-TIME`. */
  readonly planRecovery: (stateDirectory: string, logDirectory?: string) => Promise<RecoveryPlan>
  readonly recover: (stateDirectory: string, logDirectory?: string) => Promise<RecoveryPlan>
}

export interface RestoredCluster extends InitOutcome {
  readonly from: RestorePlan['report']
  readonly notRestored: RestorePlan['notRestored']
}

export interface CliFile {
  readonly bytes: number
  readonly chunks: AsyncIterable<Uint8Array>
}

export interface ImageBuildOptions {
  /** The default is that of this machine. */
  readonly architecture: Architecture | undefined
  readonly output: string
  /** Debian packages with firmware files. */
  readonly firmware: readonly string[]
  /** A kernel's package, as apt names it. */
  readonly kernel: string | undefined
  readonly cacheDirectory: string | undefined
  readonly refresh: boolean
  readonly onProgress: (line: string) => void
}

export interface CheckedFile {
  readonly path: string
  readonly sha256: string
  readonly size: number
}
