import t from 'tap'
import { reportedWords } from '../../../src/core/netboot/boots/step.ts'
import { readAsset } from './initramfs-shell.ts'

t.test('the initramfs reports only progress keywords that the boot node knows', async (t) => {
  const scripts = ['initramfs-init', 'initramfs-functions'].map((name) =>
    readAsset(`systemd/image/${name}`),
  )
  const words = scripts
    .join('')
    .matchAll(/\b(?:report |problem=)([a-z-]+)/g)
    .map(([, word = '']) => word)
  t.same([...new Set(words)].toSorted(), reportedWords.toSorted())
})
