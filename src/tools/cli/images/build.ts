import { architectures, parseArchitecture } from '../../../base/machines/architecture.ts'
import { absolutePathOf, defineCommand } from '../command.ts'
import { sizeText } from '../format.ts'
import { completes, text, repeatableText } from '../options.ts'
import { printResult } from '../output.ts'

const defaultFile = 'jangada-image.tar.zst'

export const build = defineCommand({
  command: 'build',
  describe: 'Build a system image from Debian packages',
  builder: (yargs) =>
    yargs
      .options({
        output: {
          alias: 'o',
          default: defaultFile,
          ...text(`File to write (default ${defaultFile})`),
        },
        arch: { choices: architectures, ...text('Architecture (default: that of this machine)') },
        kernel: text('Debian package of the kernel (default linux-image-ARCH)'),
        firmware: repeatableText('Debian package with more firmware; repeatable'),
        cache: { ...text('Directory for the build cache'), ...completes('directories') },
        refresh: { type: 'boolean', describe: 'Download the Debian packages again' },
      })
      .example('$0 boot image build -o /srv/image.tar.zst', '')
      .example('$0 boot image build --kernel linux-image-amd64/trixie-backports', '')
      .epilogue('Needs root. A later build reuses the steps that have not changed.'),
  handler: async (args) => {
    const { environment, output, kernel, firmware = [], refresh = false } = args
    const image = await environment.imageBuild({
      architecture: parseArchitecture(args.arch ?? ''),
      output,
      kernel,
      firmware,
      cacheDirectory: absolutePathOf(args, 'cache'),
      refresh,
      onProgress: (line) => environment.stderr(`${line}\n`),
    })
    printResult(args, image, [`${image.path}, ${sizeText(image.size)}`, `sha256 ${image.sha256}`])
  },
})
