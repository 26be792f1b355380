/**
 * The entry point: reads the arguments and connects all parts of the program. Only this file imports all of
 * them. Except for `--version`, code is loaded only when it is needed, so that a command that prints a table
 * starts fast.
 */
import path from 'node:path'
import { escapeControlCharacters } from './base/text/control-characters.ts'
import { describeError, isJangadaError } from './base/errors.ts'
import { plainUpConfig, type UpConfig } from './daemon/config.ts'
import { StandardOutput, writeBytes } from './platform/standard-output.ts'
import { ownArchitecture, version } from './platform/version.ts'
import type { CliEnvironment } from './tools/cli/environment.ts'

const output = new StandardOutput()

/** After SIGHUP, the terminal is gone. The command has this long to clean up before the process exits. */
const hangUpMsMax = 30_000

async function main(argv: readonly string[]): Promise<number> {
  if (argv.length === 1 && argv[0] === '--version') {
    process.stdout.write(`${version()}\n`)
    return 0
  }
  // A hidden command. The agent starts it as a separate process, which kills containers with `Fencing=stop` when the
  // machine is partitioned.
  if (argv.length === 2 && argv[0] === 'fencer') {
    const { runFencer } = await import('./daemon/fencer/process.ts')
    await runFencer(argv[1] ?? '')
    return 0
  }
  // A hidden command. systemd starts this Docker proxy for host units.
  if (argv.length === 3 && argv[0] === 'docker-proxy') {
    const { runDockerProxy } = await import('./daemon/docker-proxy.ts')
    await runDockerProxy(argv[1] ?? '', argv[2] ?? '')
    return 0
  }
  // A hidden command. The node starts it for each Compose file that a client sends to the API.
  if (argv.length === 1 && argv[0] === 'compose-reader') {
    await (await import('./daemon/compose/process.ts')).runComposeReader()
    return 0
  }
  // Two hidden commands for upgrades: `release-info` shows that a binary works, and `upgrade-trial` watches the first
  // start of a new binary.
  if (argv.length === 1 && argv[0] === 'release-info') {
    const { binaryFeatureLevel } = await import('./core/records/features.ts')
    process.stdout.write(
      `${JSON.stringify({ version: version(), featureLevel: binaryFeatureLevel })}\n`,
    )
    return 0
  }
  if (argv.length === 3 && argv[0] === 'upgrade-trial') {
    const { runTrialWatch } = await import('./daemon/upgrade/trial.ts')
    await runTrialWatch(argv[1] ?? '', argv[2] ?? '')
    return 0
  }
  // Two hidden commands: systemd starts them on machines that run the system image.
  if (argv.length === 1 && argv[0] === 'disk') {
    const { runDiskProcess } = await import('./daemon/machine/disk-process.ts')
    await runDiskProcess()
    return 0
  }
  if (argv.length === 1 && argv[0] === 'late-disk') {
    const { runLateDiskProcess } = await import('./daemon/machine/disk-process.ts')
    await runLateDiskProcess()
    return 0
  }
  if (!hasWorkingDirectory()) {
    process.stderr.write(
      'jangada: the working directory was deleted (JGD_USAGE)\nnext: cd to another one\n',
    )
    return 2
  }
  const interrupt = interruptOnSignals()
  const upConfig = plainUpConfig(argv)
  if (upConfig !== undefined) return runPlainUp(upConfig, interrupt)
  const { runCli } = await import('./tools/cli/main.ts')
  return runCli(argv, await environment(interrupt))
}

async function runPlainUp(upConfig: UpConfig, interrupt: AbortController): Promise<number> {
  const { runDaemon } = await import('./daemon/daemon.ts')
  try {
    await runDaemon(upConfig, interrupt.signal)
    return 0
  } catch (error) {
    if (!isJangadaError(error)) throw error
    const { reportError } = await import('./tools/cli/report-error.ts')
    return reportError(error, false, await environment(interrupt))
  }
}

/** yargs needs the working directory as soon as it is loaded. */
function hasWorkingDirectory(): boolean {
  try {
    process.cwd()
    return true
  } catch {
    return false
  }
}

async function readDefaults(): Promise<CliEnvironment['defaults']> {
  const config = await import('./daemon/config.ts')
  return {
    stateDirectory: config.defaultStateDirectory,
    socketPath: config.defaultSocketPath,
    dockerSocket: config.defaultDockerSocket,
    ports: config.defaultPorts,
    endpoint: process.env['JANGADA_ENDPOINT'],
    token: process.env['JANGADA_TOKEN'],
    tokenFile: process.env['JANGADA_TOKEN_FILE'],
    context: process.env['JANGADA_CONTEXT'],
  }
}

/** The commands that act on this machine, and not through the API. */
const machineCommands = (signal: AbortSignal) =>
  ({
    up: async (options) => {
      const { runDaemon } = await import('./daemon/daemon.ts')
      await runDaemon(options, signal)
    },
    init: async (options) => {
      const { initCluster } = await import('./daemon/membership.ts')
      return initCluster(options)
    },
    join: async (options, progress) => {
      const { joinCluster } = await import('./daemon/membership.ts')
      return joinCluster(options, progress, signal)
    },
    checkMachine: async (options) =>
      (await import('./daemon/machine/inspect.ts')).checkThisMachine(options),
    readServiceLog: async () => (await import('./daemon/machine/service.ts')).readServiceLog(),
    startService: async (stateDirectory) =>
      (await import('./daemon/machine/service.ts')).startService(stateDirectory),
    acceptHardware: async (stateDirectory) => {
      const { acceptHardware } = await import('./daemon/membership.ts')
      return acceptHardware(stateDirectory)
    },
    importImage: async (stateDirectory, chunks, sha256, name) => {
      const { importIntoStateDirectory } = await import('./daemon/boot/boot.ts')
      return importIntoStateDirectory(stateDirectory, chunks, sha256, name)
    },
  }) satisfies Partial<CliEnvironment>

const imageCommands = (signal: AbortSignal) =>
  ({
    readImageManifest: async (file) =>
      (await import('./tools/image/read-manifest.ts')).readImageManifest(file),
    imageBuild,
    imagePack: async (options) =>
      (await import('./tools/image/pack.ts')).packImage(options, signal),
  }) satisfies Partial<CliEnvironment>

async function environment(interrupt: AbortController): Promise<CliEnvironment> {
  const { openHttpClient } = await import('./platform/http/client.ts')
  const { createPrivateFile, openFile, readUserBytes, readUserFile, unreadableFileError } =
    await import('./platform/files/file-tree.ts')
  const { systemClock } = await import('./platform/clock.ts')
  const { userConfigFiles } = await import('./platform/files/config-files.ts')
  const { systemTerminal } = await import('./platform/terminal.ts')
  const { sleep } = await import('./ports/clock.ts')
  const clock = systemClock()
  const { signal } = interrupt
  return {
    version: version(),
    stdout: (text) => void process.stdout.write(text),
    stderr: (text) => void process.stderr.write(text),
    stdoutBytes: (bytes) => writeBytes(process.stdout, bytes),
    stderrBytes: (bytes) => writeBytes(process.stderr, bytes),
    isOutputTty: process.stdout.isTTY,
    isErrorTty: process.stderr.isTTY,
    colourVariables: { NO_COLOR: process.env['NO_COLOR'], TERM: process.env['TERM'] },
    terminal: systemTerminal(),
    defaults: await readDefaults(),
    readVariable: (name) => process.env[name],
    absolutePath: (file) => path.resolve(file),
    configFiles: userConfigFiles(process.env),
    openNode: openHttpClient,
    readFile: readUserFile,
    readBytes: readUserBytes,
    readDocumentation: async (file) => {
      const { readDocumentation } = await import('./platform/static-files.ts')
      return readDocumentation(file)
    },
    createFile: createPrivateFile,
    openFile,
    saveFiles: async (...args) =>
      (await import('./platform/files/save-files.ts')).saveFiles(...args),
    projectFiles: async () => (await import('./platform/files/project-files.ts')).projectFiles(),
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => clock.wallMs(),
    sleep: (ms, options) => sleep(clock, ms, options?.ignoresInterrupt ? undefined : signal),
    timeout: (ms) => AbortSignal.timeout(ms),
    signal,
    whenOutputCloses: (action) => {
      if (action === 'interrupt') output.onClosed = () => interrupt.abort()
      else output.onClosed ??= (exitCode) => process.exit(exitCode ?? process.exitCode)
    },
    isOutputLost: () => output.isLost,
    ...machineCommands(signal),
    digestOfFile: async (file) => {
      const { digestOfFile } = await import('./platform/crypto/digest.ts')
      return digestOfFile(file).catch((error: unknown) => {
        throw unreadableFileError(file, error)
      })
    },
    ...imageCommands(signal),
    offline,
  }
}

/** Works on snapshot files and on the directory of a stopped node, so it needs no running node. */
const offline: CliEnvironment['offline'] = async () => {
  const { saveFile, saveSnapshot } = await import('./tools/offline/save.ts')
  const { verifySnapshot } = await import('./tools/offline/snapshot-file.ts')
  const { planRestore } = await import('./tools/offline/restore.ts')
  const { planRecovery, recover } = await import('./tools/offline/recover.ts')
  return {
    save: saveSnapshot,
    saveFile,
    verify: verifySnapshot,
    restore: async (file, config) => {
      const { initCluster } = await import('./daemon/membership.ts')
      const { report, settings, notRestored, makeLog } = await planRestore(file)
      const { voters, admission } = settings
      const newCluster = await initCluster({ ...config, voters, admission }, makeLog)
      return { ...newCluster, from: report, notRestored }
    },
    planRecovery,
    recover,
  }
}

const imageBuild: CliEnvironment['imageBuild'] = async (options) => {
  const { buildImage, defaultCacheDirectory } = await import('./tools/image/build.ts')
  const { embeddedAsset } = await import('./platform/assets.ts')
  const { systemClock } = await import('./platform/clock.ts')
  const { fromUtf8 } = await import('./base/encoding/bytes.ts')
  return buildImage({
    architecture: options.architecture ?? ownArchitecture(),
    output: options.output,
    cacheDirectory: options.cacheDirectory ?? defaultCacheDirectory,
    productVersion: version(),
    firmware: options.firmware,
    kernel: options.kernel,
    refresh: options.refresh,
    readAsset: (name) => fromUtf8(embeddedAsset(name)),
    clock: systemClock(),
    onProgress: (progress) => {
      if (progress.kind === 'started') options.onProgress(`${progress.what} …`)
      else {
        const seconds = (progress.milliseconds / 1000).toFixed(1)
        options.onProgress(
          `${progress.step} ${progress.reused ? 'reused' : 'done'} in ${seconds} s`,
        )
      }
    },
  })
}

/** Aborts on SIGHUP, SIGINT and SIGTERM. A second SIGINT or SIGTERM ends the process immediately. */
function interruptOnSignals(): AbortController {
  const controller = new AbortController()
  let wasInterrupted = false
  for (const name of ['SIGINT', 'SIGTERM'] as const) {
    process.on(name, () => {
      if (wasInterrupted) process.exit(130)
      wasInterrupted = true
      controller.abort()
    })
  }
  process.on('SIGHUP', () => {
    controller.abort()
    setTimeout(() => process.exit(129), hangUpMsMax).unref()
  })
  return controller
}

main(process.argv.slice(2)).then(
  (code) => {
    process.exitCode = code === 0 && output.isLost ? 1 : code
  },
  (error: unknown) => {
    const reason = escapeControlCharacters(describeError(error))
    process.stderr.write(`jangada: ${reason} (JGD_INTERNAL)\n`)
    process.exitCode = 1
  },
)
