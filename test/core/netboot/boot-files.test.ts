import t from 'tap'
import type { ImageFile, ImageManifest } from '../../../src/base/machines/image-manifest.ts'
import {
  storedBytesOfImage,
  keepUnusedMs,
  partitionUnusedFiles,
  wantedFiles,
} from '../../../src/core/netboot/boot-files.ts'
import type { BootFilesRecord } from '../../../src/core/records/schemas/boot.ts'

const file = (digit: string, size = 100): ImageFile => ({
  name: `file-${digit}`,
  sha256: digit.repeat(64),
  size,
})
const image = (...files: readonly ImageFile[]): ImageManifest => ({
  format: 1,
  name: 'jangada',
  version: '1',
  kernel: '6.1',
  architecture: 'amd64',
  bootArguments: '',
  files,
})
const bootFilesOfNode = (binary: string, files: readonly string[] = []): BootFilesRecord => ({
  v: 1,
  machine: '1'.repeat(32),
  files: files.map((digit) => digit.repeat(64)),
  binary: { sha256: binary.repeat(64), size: 7 },
})

t.test('a boot node needs the files of all images, and the binaries of the other nodes', (t) => {
  const images = [image(file('1'), file('2')), image(file('2'), file('3'))]
  const others = ['a', 'b', 'c', 'd', 'd', 'e', 'a'].map((digit) => bootFilesOfNode(digit))
  const wanted = wantedFiles(images, others, 'a'.repeat(64))
  t.same(
    wanted.map(({ sha256 }) => sha256[0]),
    ['1', '2', '3', 'd', 'b', 'c'],
    'only the three most common binaries are needed',
  )
  t.end()
})

t.test('an unused file is kept as long as a boot might still need it', (t) => {
  const stored = ['1', '2', '3'].map((digit) => digit.repeat(64))
  const used = new Set(stored.slice(0, 1))
  const first = partitionUnusedFiles(stored, used, [], 1000)
  t.same(first.toDelete, [])
  const second = partitionUnusedFiles(stored, new Set(stored.slice(0, 2)), first.stillUnused, 2000)
  t.same(
    second.stillUnused,
    [{ sha256: stored[2], sinceMs: 1000 }],
    'one of the files is used again',
  )
  const third = partitionUnusedFiles(stored, used, second.stillUnused, 1000 + keepUnusedMs)
  t.same(third.toDelete, [stored[2]])
  t.same(third.stillUnused, [{ sha256: stored[1], sinceMs: 1000 + keepUnusedMs }])
  t.end()
})

t.test('the progress of a node includes the file that it is copying', (t) => {
  const manifest = image(file('1', 100), file('2', 200), file('3', 400))
  t.equal(storedBytesOfImage(manifest, bootFilesOfNode('a', ['1'])), 100)
  const copying = { sha256: '3'.repeat(64), bytes: 50 }
  t.equal(storedBytesOfImage(manifest, { ...bootFilesOfNode('a', ['1', '2']), copying }), 350)
  t.end()
})
