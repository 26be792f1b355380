import type { ImageNodeRow, ImageRow } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { sizeText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, word } from '../options.ts'
import { type Column, printResult, printList } from '../output.ts'
import { build } from './build.ts'
import { importImage } from './import.ts'
import { pack } from './pack.ts'

const columns: readonly Column<ImageRow>[] = [
  { name: 'name', cell: ({ name }) => name },
  { name: 'arch', cell: ({ architecture }) => architecture },
  { name: 'version', cell: ({ version }) => version },
  { name: 'kernel', cell: ({ kernel }) => kernel },
  { name: 'size', cell: ({ bytes }) => sizeText(bytes) },
  {
    name: 'nodes',
    cell: ({ bytes, nodes }) => nodes.map((node) => nodeText(node, bytes)).join(', '),
  },
  { name: 'sha256', cell: ({ sha256 }, full) => (full ? sha256 : sha256.slice(0, 12)) },
]

/** `n2`, `n2 (45 %)` while the machine copies the image, or `n2 (lost)`. */
function nodeText({ name, status, bytes }: ImageNodeRow, totalBytes: number): string {
  const notes = [
    ...(bytes < totalBytes ? [`${Math.floor((bytes / totalBytes) * 100)} %`] : []),
    ...(status === 'ready' ? [] : [status]),
  ]
  return notes.length === 0 ? name : `${name} (${notes.join(', ')})`
}

const ls = defineCommand({
  command: 'ls',
  describe: 'List the system images, and the nodes that have them',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const response = await openNode(args).listImages()
    const emptyMessage = 'no system image\nnext: jangada boot image import FILE --sha256 HASH'
    printList(args, response, columns, response.images, emptyMessage)
  },
})

const rm = defineCommand({
  command: 'rm <image>',
  describe: 'Delete a system image on all nodes',
  builder: (yargs) =>
    yargs
      .positional('image', word('Name of the image, as listed by "jangada boot image ls"'))
      .epilogue('Machines that were booted from the image keep running.'),
  handler: async (args) => {
    const { image: name } = args
    await openNode(args).deleteImage(name)
    printResult(args, { removed: name }, `Image ${name} deleted\n`)
  },
})

export const image = defineGroup('image', 'Manage the system images that blank machines boot', [
  ls,
  importImage,
  build,
  pack,
  rm,
])
