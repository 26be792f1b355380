import { defineCommand } from '../command.ts'
import { interruptedCode } from '../environment.ts'
import { sizeText } from '../format.ts'
import { completes, text, repeatableText } from '../options.ts'
import { printJson } from '../output.ts'

export const pack = defineCommand({
  command: 'pack',
  describe: 'Make a boot image from another Linux system, such as a live system',
  builder: (yargs) =>
    yargs
      .options({
        name: { ...text('Name of the image'), demandOption: true },
        kernel: { ...text('File with the kernel'), ...completes('files'), demandOption: true },
        initramfs: {
          ...text('File with the initramfs'),
          ...completes('files'),
          demandOption: true,
        },
        file: repeatableText('Files that the system downloads when it starts'),
        arguments: text('Kernel arguments. {{NAME}} stands for the URL of the file NAME'),
        output: { alias: 'o', ...text('File to write (default NAME.tar.zst)') },
      })
      .example('$0 boot image pack --name rescue --kernel vmlinuz --initramfs initrd', '')
      .epilogue(
        'Machines boot the image if their profile names it: "jangada boot profile set". They do ' +
          'not join the cluster. "jangada docs boot-profiles" has an example with Debian Live.',
      ),
  handler: async ({ environment, name, kernel, initramfs, file = [], json, ...args }) => {
    const packing = environment.imagePack({
      name,
      kernel,
      initramfs,
      files: file,
      kernelArguments: args.arguments ?? '',
      output: args.output ?? `${name}.tar.zst`,
    })
    const image = await packing.catch((error: unknown) => {
      if (!environment.signal.aborted) throw error
    })
    if (image === undefined) {
      environment.stderr('jangada: interrupted\n')
      args.setExitCode(interruptedCode)
    } else if (json) printJson(environment, image)
    else {
      environment.printLines([
        `${image.path}, ${sizeText(image.size)}`,
        `next: jangada boot image import ${image.path} --sha256 ${image.sha256}`,
      ])
    }
  },
})
