/** The commands that move, copy and replace the data of volumes. */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { OperationQuery } from '../../../node/api/volumes/response-schemas.ts'
import { defineCommand, usageError } from '../command.ts'
import { machinePositional } from '../machines/machine-positional.ts'
import { openNode } from '../node-client.ts'
import { word, yesOption } from '../options.ts'
import { printResult } from '../output.ts'
import { begin, finish, follow, isRunning, type VolumeArguments } from './operation.ts'
import { withProgress } from '../transfer-progress.ts'

/** The time for the request that ends an export after Ctrl-C. */
const cancelTimeoutMs = 5000

export const volumePositional = word('Name of the volume')
const targetPositional = { ...machinePositional, demandOption: false } as const
export const ownerOption = {
  'owner-is-off': {
    type: 'boolean',
    describe: 'Confirm that the lost machine with the volume is switched off',
  },
} as const

async function changeMachine(
  args: VolumeArguments & { machine: string | undefined },
  query: OperationQuery,
) {
  const { volume, machine } = args
  const operation = await finish(args, await begin(args, { ...query, ...(machine && { machine }) }))
  printResult(args, operation, [`Volume ${volume} is on ${operation.to}`])
}

export const move = defineCommand({
  command: 'move <volume> [machine]',
  describe: 'Move a volume and its units to another machine',
  builder: (yargs) =>
    yargs
      .positional('volume', volumePositional)
      .positional('machine', targetPositional)
      .example('$0 volume move data n2', '')
      .epilogue(
        'Volumes of the same units move too. The units stop while the data is copied, or only for a restart if ' +
          'the volume is in the pool. The old data is deleted when they have run for 30 s. Ctrl-C stops waiting; ' +
          '"jangada volume cancel" stops the move.',
      ),
  handler: (args) => changeMachine(args, { kind: 'move' }),
})

export const failover = defineCommand({
  command: 'failover <volume> [machine]',
  describe: 'Continue with the newest copy of a volume whose machine is lost',
  builder: (yargs) =>
    yargs
      .positional('volume', volumePositional)
      .positional('machine', targetPositional)
      .options({ ...ownerOption, ...yesOption })
      .example('$0 volume failover data --owner-is-off', '')
      .epilogue(
        'The writes after the time of the copy are lost. A lost machine may only be cut off, and still write. So ' +
          'unless the units have Fencing=stop, switch it off first. If it returns, it sets its data aside.',
      ),
  handler: (args) =>
    changeMachine(args, { kind: 'failover', isOwnerOff: args['owner-is-off'] === true }),
})

export const exportVolume = defineCommand({
  command: 'export <volume> <file>',
  describe: 'Save a volume as a tar archive',
  builder: (yargs) =>
    yargs
      .positional('volume', volumePositional)
      .positional('file', word('Path of the archive; - is standard output'))
      .options({
        replace: { type: 'boolean', describe: 'Overwrite an existing file' },
        ...yesOption,
      })
      .example('$0 volume export data data.tar', '')
      .epilogue(
        'The archive has the data of one moment. A volume in the pool needs no stop for that. Otherwise its units ' +
          'stop while their machine makes a local copy. The file appears only when it is complete.',
      ),
  handler: async (args) => {
    const { environment, volume, file, replace = false, json } = args
    if (file !== '-') {
      const { saveFile } = await environment.offline()
      const operation = await saveFile(file, { replace }, (write) => download(args, write))
      return printResult(args, operation, [`Volume ${volume} is saved in ${file}`])
    }
    if (json || environment.isOutputTty)
      throw usageError('the archive needs standard output for itself: redirect it, and omit --json')
    environment.whenOutputCloses('interrupt')
    const quiet = { ...args, environment: { ...environment, printLines: environment.stderr } }
    await download(quiet, async (chunks) => {
      for await (const chunk of chunks) await environment.stdoutBytes(chunk)
    })
  },
})

/** The node ends the export when a download ends in any way. This function ends it if no download begins. */
async function download(
  args: VolumeArguments,
  write: (chunks: AsyncIterable<Uint8Array>) => Promise<void>,
) {
  const { environment, volume } = args
  const begun = await begin(args, { kind: 'export' })
  try {
    const operation = await finish(args, begun)
    await write(withProgress(args, await openNode(args).readVolumeArchive(volume, begun.id)))
    return operation
  } catch (error) {
    const signal = environment.timeout(cancelTimeoutMs)
    const node = openNode({ ...args, environment: { ...environment, signal } })
    await node.cancelVolumeOperation(volume, begun.id).catch(() => undefined)
    throw error
  }
}

export const importVolume = defineCommand({
  command: 'import <volume> <file>',
  describe: 'Create or replace a volume from a tar archive',
  builder: (yargs) =>
    yargs
      .positional('volume', volumePositional)
      .positional('file', word('Path of the archive; - is standard input'))
      .options(ownerOption)
      .example('$0 volume import data data.tar', '')
      .epilogue(
        'The units run until the upload is complete, and then restart with the new data. The old data is set ' +
          'aside. If the machine of the volume is lost, another machine gets it.',
      ),
  handler: async (args) => {
    const { environment, volume, file, 'owner-is-off': isOwnerOff = false } = args
    if (file === '-' && environment.terminal.isInputTty)
      throw usageError('standard input is a terminal: redirect it, or name the archive')
    const { chunks, bytes } =
      file === '-'
        ? { chunks: environment.terminal.read(environment.signal), bytes: 0 }
        : await environment.openFile(file)
    const begun = await begin(args, { kind: 'import', isOwnerOff })
    await openNode(args)
      .writeVolumeArchive(volume, begun.id, withProgress(args, chunks, bytes))
      .catch((error: unknown) => {
        if (!isJangadaError(error, 'JGD_COMMAND_FAILED')) throw error
        const hint = 'the volume is unchanged; give a complete tar archive that is not compressed'
        throw JangadaError.fromBody({ ...error.toBody(), hint })
      })
    const operation = await finish(args, begun)
    printResult(args, operation, [`Volume ${volume} is imported on ${operation.to}`])
  },
})

export const cancel = defineCommand({
  command: 'cancel <volume>',
  describe: 'Cancel the operation that works on a volume',
  builder: (yargs) =>
    yargs
      .positional('volume', volumePositional)
      .example('$0 volume cancel data', '')
      .epilogue(
        'The volume stays as it was. A drain or a policy begins its operation again later.',
      ),
  handler: async (args) => {
    const { volume } = args
    const { volumes } = await openNode(args).listVolumes()
    const open = volumes.find(({ name }) => name === volume)?.operation
    if (open === undefined || !(isRunning(open) || open.phase === 'ready')) {
      const hint = 'jangada volumes'
      throw new JangadaError('JGD_NOT_FOUND', `no operation works on volume ${volume}`, { hint })
    }
    await openNode(args).cancelVolumeOperation(volume, open.id)
    const operation = await follow(args, open.id)
    const isCancelled = operation.phase === 'failed' || open.kind === 'export'
    const outcome = isCancelled ? 'is cancelled' : 'had finished already'
    printResult(args, operation, [`The ${open.kind} of volume ${volume} ${outcome}`])
    if (!isCancelled) args.setExitCode(1)
  },
})
