import { isJangadaError } from '../../../base/errors.ts'
import type { ImageRow } from '../../../node/api/response-schemas.ts'
import { stateDirectoryOption } from '../cluster/machine-options.ts'
import { absolutePathOf, defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { chooseNode } from '../connection.ts'
import { sizeText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { text } from '../options.ts'
import { printResult } from '../output.ts'

/** The number of progress lines: one for each twentieth of the file. */
const progressSteps = 20

export const importImage = defineCommand({
  command: 'import <file>',
  describe: 'Import a system image into the cluster',
  builder: (yargs) =>
    yargs
      .positional('file', { type: 'string', demandOption: true, describe: 'Path of the image' })
      .options({
        sha256: { ...text('SHA-256 of the file, as published with the image'), demandOption: true },
        name: text("Override the image's name, by which profiles refer to it"),
        'state-dir': stateDirectoryOption,
      })
      .example('$0 boot image import jangada-image.tar.zst --sha256 9f86…', '')
      .epilogue(
        'An arm64 image is stored as NAME-arm64, and never replaces the amd64 image. ' +
          'The image is refused if its SHA-256 does not match. All boot nodes copy the image from this node. If ' +
          'the node is not running yet, it finds the image in the state directory when it starts.',
      ),
  handler: async (args) => {
    const { file } = args
    const sha256 = args.sha256.toLowerCase()
    if (!/^[0-9a-f]{64}$/.test(sha256)) {
      throw usageError('the value of --sha256 must have 64 hexadecimal digits')
    }
    const stateDirectory = absolutePathOf(args, 'state-dir')
    const image = await upload(args, { file, sha256, stateDirectory, name: args.name })
    const { name, version, kernel } = image
    printResult(args, image, `Image ${name} imported (version ${version}, kernel ${kernel})\n`)
  },
})

interface Upload {
  readonly file: string
  readonly sha256: string
  readonly stateDirectory: string | undefined
  readonly name: string | undefined
}

/**
 * If no node runs on this machine, the image is stored in the state directory, where the node finds it when it starts.
 */
async function upload(
  args: GlobalArguments,
  { file, sha256, stateDirectory, name }: Upload,
): Promise<ImageRow> {
  const { environment } = args
  const { endpoint } = await chooseNode(args)
  const open = async (): Promise<AsyncIterable<Uint8Array>> => {
    const { chunks, bytes } = await environment.openFile(file)
    return withProgress(args, chunks, bytes)
  }
  try {
    return await openNode(args).importImage(await open(), { sha256, name })
  } catch (error) {
    if (!isJangadaError(error, 'JGD_UNREACHABLE') || endpoint !== undefined) throw error
    const directory = stateDirectory ?? environment.defaults.stateDirectory
    environment.stderr(`no node runs on this machine; storing the image in ${directory}\n`)
    return environment.importImage(directory, await open(), sha256, name)
  }
}

async function* withProgress(
  { environment, json }: GlobalArguments,
  chunks: AsyncIterable<Uint8Array>,
  totalBytes: number,
): AsyncGenerator<Uint8Array> {
  let sentBytes = 0
  let lastStep = 0
  for await (const chunk of chunks) {
    yield chunk
    sentBytes += chunk.length
    const step = Math.floor((sentBytes / Math.max(1, totalBytes)) * progressSteps)
    if (step === lastStep) continue
    lastStep = step
    if (!json) environment.stderr(`sent ${sizeText(sentBytes)} of ${sizeText(totalBytes)}\n`)
  }
}
