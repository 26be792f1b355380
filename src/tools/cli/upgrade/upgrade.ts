import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { machinesWithBinary, readBinaryInfo } from '../../../base/machines/binaries.ts'
import {
  imageContentOf,
  type ImageManifest,
  imageNameFor,
  rootImageOf,
} from '../../../base/machines/image-manifest.ts'
import {
  describeEarlierUpgrade,
  describeUpgrade,
  describeUpgradeTurn,
} from '../../../base/machines/maintenance-text.ts'
import { rebootMsMax } from '../../../base/machines/status.ts'
import type {
  ImagePlanResponse,
  UpgradeResponse,
} from '../../../node/api/operation-response-schemas.ts'
import { defineCommand, defineGroup, type GlobalArguments, usageError } from '../command.ts'
import { countText, durationText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { duration, tableOptions, text, words } from '../options.ts'
import { type Column, printJson, printResult, printTable, type TableArguments } from '../output.ts'
import type { CheckedFile } from '../environment.ts'
import { withProgress } from '../transfer-progress.ts'

type MachineRow = UpgradeResponse['machines'][number]

const pollMs = 500
/**
 * How long `follow` retries a node that does not answer. This is longer than the node needs to restart, even if it
 * rolls back to the previous binary.
 */
const silentMsMax = 90_000

const columnsFor = ({
  upgrade,
}: Pick<UpgradeResponse, 'upgrade'>): readonly Column<MachineRow>[] => [
  { name: 'machine', cell: ({ name }) => name },
  { name: 'role', cell: ({ role }) => role },
  { name: 'version', cell: ({ version }) => version },
  { name: 'state', cell: (row) => describeUpgradeTurn(row, upgrade) },
  { name: 'arch', isExtra: true, cell: ({ architecture }) => architecture },
  { name: 'id', isExtra: true, cell: ({ id }) => id },
]

const followOptions = {
  block: {
    type: 'boolean',
    default: true,
    describe: 'Follow the upgrade until its end; --no-block returns immediately',
  },
  ...tableOptions,
} as const

const start = defineCommand({
  command: 'start <files..>',
  aliases: '$0',
  describe: 'Upgrade the machines to a jangada binary for each architecture, or to a system image',
  builder: (yargs) =>
    yargs
      .positional('files', words('The new binary for each architecture, or one system image'))
      .options({
        sha256: text('SHA-256 of the file (default: from SHA256SUMS in the same directory)'),
        name: text('The system image to replace (default: the name stored in the file)'),
        yes: { type: 'boolean', describe: 'Upgrade. Without it, only show the plan' },
        interval: duration('Pause between machines, such as 1h (default 10s)'),
        ...followOptions,
      })
      .example([
        ['$0 cluster upgrade release/jangada', ''],
        ['$0 cluster upgrade release/jangada release/jangada-arm64', ''],
        ['$0 cluster upgrade ./jangada --sha256 9f86… --yes', ''],
        ['$0 cluster upgrade release/jangada-image.tar.zst', ''],
      ])
      .epilogue(
        'With a binary, the nodes restart one after the other, and containers keep running. If the ' +
          'new binary does not work on a machine, that machine rolls back, and the upgrade stops. ' +
          'If no machine has the architecture of a binary, the cluster stores it, so that such machines can boot. ' +
          'With a system image, the netbooted machines are drained and rebooted one after the other. ' +
          'If a machine does not come back with the image, the upgrade stops.',
      ),
  handler: async (args) => {
    const { environment } = args
    if (args.files.length > 1 && args.sha256 !== undefined)
      throw usageError('--sha256 is for one file', 'put SHA256SUMS in the directory of the files')
    const files: CheckedFile[] = []
    for (const path of args.files) {
      const digest = await checkDigest(args, path, args.sha256)
      const manifest = await environment.readImageManifest(path)
      if (manifest === undefined) files.push({ path, ...digest })
      else if (args.files.length === 1)
        return upgradeImage(args, { path, ...digest }, toNewImage(manifest, args.name))
      else
        throw usageError(
          `${path} is a system image`,
          'upgrade each image with a command of its own',
        )
    }
    if (args.name !== undefined)
      throw usageError(`--name is only for system images, and ${args.files[0]} is not one`)
    return upgradeBinaries(args, files)
  },
})

type StartArguments = GlobalArguments &
  TableArguments & {
    readonly yes: boolean | undefined
    readonly interval: number | undefined
    readonly block: boolean
  }

async function upgradeImage(
  args: StartArguments,
  { path, sha256 }: CheckedFile,
  image: NewImage,
): Promise<void> {
  const { environment, interval } = args
  const node = openNode(args)
  if (args.yes !== true) return showImagePlan(args, node, image, sha256)
  const { chunks, bytes } = await environment.openFile(path)
  const response = await node.startImageUpgrade(withProgress(args, chunks, bytes), {
    sha256,
    interval,
    name: image.name,
  })
  return follow(args, node, response, args.block)
}

async function upgradeBinaries(args: StartArguments, files: readonly CheckedFile[]): Promise<void> {
  const { environment, interval } = args
  const node = openNode(args)
  const read = async function* (some: readonly CheckedFile[]): AsyncGenerator<Uint8Array> {
    for (const { path } of some) yield* (await environment.openFile(path)).chunks
  }
  const binaries = await Promise.all(files.map((file) => readBinaryInfo(read([file]))))
  const machines = machinesWithBinary(
    binaries,
    (await node.getUpgrade({ plan: 'binary' })).machines,
  )
  const sha256 = files.map((file) => file.sha256).join()
  const plan = { version: binaries[0]?.version ?? '', sha256, machines }
  const bytes = files.reduce((sum, { size }) => sum + size, 0)
  const upload = () =>
    node.startUpgrade(withProgress(args, read(files), bytes), {
      sha256,
      interval,
      size: files.map(({ size }) => size).join(),
    })
  if (machines.length > 0) {
    return args.yes === true
      ? follow(args, node, await upload(), args.block)
      : showBinaryPlan(args, plan)
  }
  if (args.yes === true) await upload()
  const what = `the ${binaries[0]?.architecture} binary of ${plan.version} for its boot nodes`
  const result =
    args.yes === true
      ? `the cluster has stored ${what}`
      : `the cluster would store ${what}, and no node would restart\nnext: the same command with --yes`
  return printResult(args, plan, `${result}\n`)
}

interface NewImage {
  /** The name of the existing image to replace. */
  readonly name: string
  readonly version: string
  /** The digest of the new root image. */
  readonly root: string
  /** See `imageContentOf`. */
  readonly content: string
}

function toNewImage(manifest: ImageManifest, name = manifest.name): NewImage {
  const root = rootImageOf(manifest)
  if (root !== undefined)
    return {
      name: imageNameFor(name, manifest.architecture),
      version: manifest.version,
      root,
      content: imageContentOf(manifest),
    }
  throw usageError(
    'this is not a Jangada system image: its machines do not join the cluster',
    'import it with "jangada boot image import", and reboot its machines',
  )
}

/** Checks the file's SHA-256 against `expected`, or else against the checksum file next to it. */
async function checkDigest(
  { environment }: Pick<GlobalArguments, 'environment'>,
  file: string,
  expected: string | undefined,
): Promise<Omit<CheckedFile, 'path'>> {
  const slash = file.lastIndexOf('/')
  const sums = `${file.slice(0, slash + 1)}SHA256SUMS`
  const wanted =
    expected?.toLowerCase() ??
    findDigest(await environment.readFile(sums), file, slash) ??
    // `jangada boot image build` writes this file.
    findDigest(await environment.readFile(`${file}.sha256`), file, slash)
  if (wanted === undefined) {
    throw usageError(
      `${sums} does not exist, or does not name this file`,
      'use --sha256 HASH, with the hash that the publisher of the release gives',
    )
  }
  const { sha256, size } = await environment.digestOfFile(file)
  if (sha256 === wanted) return { sha256, size }
  throw new JangadaError('JGD_DIGEST_MISMATCH', `${file} has sha256 ${sha256}, not ${wanted}`, {
    hint: 'download the file again',
  })
}

/** A line of SHA256SUMS has 64 hex digits, two separator characters, and the file name. */
const findDigest = (sums = '', file: string, slash: number): string | undefined =>
  sums
    .split('\n')
    .find((line) => line.slice(66) === file.slice(slash + 1))
    ?.slice(0, 64)

function showBinaryPlan(
  args: GlobalArguments & TableArguments,
  plan: { readonly version: string; readonly machines: readonly MachineRow[] },
): void {
  const { environment, json } = args
  const { version, machines } = plan
  if (json) {
    printJson(environment, plan)
    return
  }
  const columns = columnsFor({ upgrade: null }).filter(({ name }) => name !== 'state')
  printTable(args, columns, machines)
  environment.printLines([
    `${countText(machines.length, 'machine')} would change to ${version}, one after the other, in this order`,
    ...(['lost', 'off'] as const).flatMap((absent) => {
      const names = machines.flatMap(({ name, status }) => (status === absent ? [name] : []))
      return names.length === 0
        ? []
        : [`${absent}, and upgraded when they come back: ${names.join(', ')}`]
    }),
    'next: the same command with --yes',
  ])
}

type PlanRow = ImagePlanResponse['machines'][number]

/** The maximum number of unit names that the plan shows per machine. */
const namedUnitsMax = 3

function describePlan({ isUpgraded, skipReason, status, unmovableUnits }: PlanRow): string {
  if (isUpgraded) return 'runs this image already'
  if (skipReason !== undefined) return `not rebooted: ${skipReason}`
  if (status !== 'ready') return `${status}; upgraded when it comes back`
  if (unmovableUnits.length === 0) return 'drain, reboot'
  const more = unmovableUnits.length - namedUnitsMax
  const names = unmovableUnits.slice(0, namedUnitsMax).join(', ')
  return `drain, reboot; cannot move: ${names}${more > 0 ? ` and ${more} more` : ''}`
}

async function showImagePlan(
  args: GlobalArguments & TableArguments,
  node: NodeClient,
  { name, version, root, content }: NewImage,
  sha256: string,
): Promise<void> {
  const { environment, json } = args
  const { machines } = await node.planImageUpgrade({ name, root, content })
  if (json) {
    printJson(environment, { image: name, version, sha256, machines })
    return
  }
  const columns: readonly Column<PlanRow>[] = [
    ...columnsFor({ upgrade: null }).filter((column) => column.name !== 'state'),
    { name: 'plan', cell: describePlan },
  ]
  printTable(args, columns, machines, `no machine runs the image ${name}`)
  const skipped = machines.filter(({ skipReason }) => skipReason !== undefined)
  const count = machines.filter(({ isUpgraded }) => !isUpgraded).length - skipped.length
  environment.printLines([
    `${countText(count, 'machine')} would reboot with the image ${name} ${version}, one after the other, in this order`,
    ...(count === 0
      ? []
      : [
          'global units and units that cannot move are down while their machine reboots',
          'a machine without a disk loses all files that units wrote to its directories (bind mounts)',
        ]),
    ...(skipped.length === 0
      ? []
      : [
          `reboot these machines yourself after the upgrade: ${skipped.map((row) => row.name).join(', ')}`,
        ]),
    'next: the same command with --yes',
  ])
}

const status = defineCommand({
  command: 'status',
  describe: 'Show the progress of the upgrade',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const response = await openNode(args).getUpgrade()
    printStatus(args, response)
    if ([response.upgrade, ...response.earlier].some((each) => each?.state === 'failed'))
      args.setExitCode(1)
  },
})

const operationsByCommand = {
  pause: 'pauseUpgrade',
  resume: 'resumeUpgrade',
  accept: 'acceptUpgrade',
  back: 'revertUpgrade',
} as const

/** Defines a subcommand that controls an existing upgrade, such as `pause`. */
const defineChange = (name: keyof typeof operationsByCommand, describe: string, epilogue: string) =>
  defineCommand({
    command: name,
    describe,
    builder: (yargs) => yargs.options(followOptions).epilogue(epilogue),
    handler: async (args) => {
      const node = openNode(args)
      await follow(args, node, await node[operationsByCommand[name]](), args.block)
    },
  })

function printStatus(args: GlobalArguments & TableArguments, response: UpgradeResponse): void {
  const { environment, json } = args
  if (json) {
    printJson(environment, response)
    return
  }
  const { upgrade, earlier, machines } = response
  if (upgrade === null) {
    environment.stderr(['no upgrade yet', 'next: jangada cluster upgrade FILE --sha256 HASH'])
    return
  }
  printTable(args, columnsFor(response), machines)
  environment.printLines([
    ...describeUpgrade(upgrade, environment.wallMs(), durationText),
    ...earlier.flatMap(describeEarlierUpgrade),
  ])
}

function describeProgress({ upgrade, machines }: UpgradeResponse, nowMs: number): string[] {
  if (upgrade === null) return []
  const begun = machines.filter(({ isUpgraded, isCurrent }) => isUpgraded || isCurrent)
  return [
    ...describeUpgrade({ ...upgrade, reason: '' }, nowMs, durationText),
    ...begun.map((row) => `${row.name} is ${describeUpgradeTurn(row, upgrade)}`),
    ...(upgrade.reason === '' ? [] : [`  ${upgrade.reason}`]),
  ]
}

/** Prints each change, and the table when the upgrade ends. */
async function follow(
  args: GlobalArguments & TableArguments,
  node: NodeClient,
  first: UpgradeResponse,
  block: boolean,
): Promise<void> {
  const { environment, json, setExitCode } = args
  const { monotonicMs, sleep, signal, stderr } = environment
  let response = first
  let answeredMs = monotonicMs()
  let printed = new Set<string>()
  // With an image, the node's own machine may be the one that reboots.
  const limitMs = first.upgrade?.image === undefined ? silentMsMax : rebootMsMax
  while (response.upgrade?.state === 'running' && !signal.aborted) {
    if (!block) break
    const lines = new Set(describeProgress(response, environment.wallMs()))
    if (json !== true) environment.printLines([...lines.difference(printed)])
    printed = lines
    await sleep(pollMs)
    try {
      const next = await node.getUpgrade()
      // A node that has just restarted answers with the state of an earlier time, until it has replayed its log.
      const isStale = next.upgrade === null || next.upgrade.startedMs < response.upgrade.startedMs
      if (isStale) throw new JangadaError('JGD_NO_QUORUM', 'the node does not know this upgrade')
      response = next
      answeredMs = monotonicMs()
    } catch (error) {
      const isSilent = monotonicMs() - answeredMs >= limitMs
      if (signal.aborted) break
      if (!isJangadaError(error) || isSilent) throw error
    }
  }
  if (signal.aborted)
    stderr(['interrupted; the upgrade continues', 'next: jangada cluster upgrade status'])
  else printStatus(args, response)
  if (response.upgrade?.state === 'failed') setExitCode(1)
}

export const upgrade = defineGroup(
  'upgrade',
  'Upgrade the jangada binary or the system image of the machines',
  [
    start,
    status,
    defineChange(
      'pause',
      'Pause the upgrade',
      'The machine that is being upgraded still gets the new binary. A machine that is drained for a system image stays drained.',
    ),
    defineChange(
      'resume',
      'Continue an upgrade that was paused or has failed',
      'Machines that are lost now are upgraded when they come back.',
    ),
    defineChange(
      'accept',
      'Enable the features of the new release now',
      'Without this command, the cluster enables them after a day. Once they ' +
        'are enabled, it cannot roll back to the previous release.',
    ),
    defineChange(
      'back',
      'Roll all machines back to the previous binary or system image',
      'A binary can be rolled back until the cluster enables features that the previous release does not ' +
        'support. After a rollback, even a failed one, this command installs the newer release again.',
    ),
  ],
)
