import t from 'tap'
import { parseImageManifest } from '../../../src/base/machines/image-manifest.ts'

const file = (name: string): object => ({ name, sha256: 'a'.repeat(64), size: 1 })
const manifest = {
  format: 1,
  name: 'jangada',
  version: '0.1.0',
  kernel: '6.1.0',
  architecture: 'amd64',
  bootArguments: 'apparmor=0',
  files: [file('vmlinuz'), file('initrd.img'), file('root.squashfs')],
}

t.test('a valid manifest is parsed, and unknown fields are dropped', (t) => {
  t.same(parseImageManifest(JSON.stringify({ ...manifest, unknownField: 1 })), manifest)
  t.end()
})

t.test('an invalid manifest is refused with the reason', (t) => {
  const cases: readonly (readonly [unknown, RegExp])[] = [
    [[], /not a JSON object/],
    [{ ...manifest, format: 2 }, /format is 2/],
    [{ ...manifest, name: '../etc' }, /name is/],
    [{ ...manifest, name: undefined }, /name is missing/],
    [{ ...manifest, architecture: 'riscv64' }, /architecture/],
    [{ ...manifest, bootArguments: 'a\nb' }, /bootArguments/],
    [{ ...manifest, bootArguments: 'a'.repeat(513) }, /bootArguments/],
    [{ ...manifest, files: 'vmlinuz' }, /list/],
    [{ ...manifest, files: manifest.files.slice(1) }, /does not list vmlinuz/],
    [{ ...manifest, files: [...manifest.files, file('vmlinuz')] }, /twice/],
    [{ ...manifest, files: Array.from({ length: 17 }, (_, i) => file(`f${i}`)) }, /more than 16/],
    [
      { ...manifest, files: [...manifest.files, { ...file('x'), sha256: 'A'.repeat(64) }] },
      /sha256/,
    ],
    [{ ...manifest, files: [...manifest.files, { ...file('x'), size: 0 }] }, /size/],
    [{ ...manifest, files: [...manifest.files, { ...file('x'), size: 2 ** 40 }] }, /size/],
    [{ ...manifest, files: [...manifest.files, file('/etc/passwd')] }, /file name/],
    [{ ...manifest, files: [...manifest.files, null] }, /not an object/],
  ]
  for (const [value, message] of cases) {
    const text = JSON.stringify(value)
    t.throws(() => parseImageManifest(text), { code: 'JGD_IMAGE_FORMAT', message }, text)
  }
  t.throws(() => parseImageManifest('{'), { code: 'JGD_IMAGE_FORMAT' })
  t.end()
})
