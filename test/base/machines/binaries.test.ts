import { readFileSync } from 'node:fs'
import t from 'tap'
import { concat, utf8 } from '../../../src/base/encoding/bytes.ts'
import type { Architecture } from '../../../src/base/machines/architecture.ts'
import { machinesWithBinary, readBinaryInfo } from '../../../src/base/machines/binaries.ts'
import { fakeBinary } from '../../sim/system-images.ts'

async function* splitAt(bytes: Uint8Array, at: number): AsyncGenerator<Uint8Array> {
  yield bytes.subarray(0, at)
  yield bytes.subarray(at)
}

t.test('a binary is identified without running it, wherever its chunks end', async (t) => {
  const binary = fakeBinary('arm64', '0.2.0-rc.1', 12)
  const expected = { architecture: 'arm64', version: '0.2.0-rc.1', featureLevel: 12 }
  for (let at = 20; at < binary.length; at += 1)
    t.same(await readBinaryInfo(splitAt(binary, at)), expected)
})

t.test('other files are refused, even if they contain the code that searches', async (t) => {
  const binary = fakeBinary('amd64', '1')
  const source = readFileSync(new URL('../../../src/base/machines/binaries.ts', import.meta.url))
  const riscv = binary.with(18, 243)
  for (const file of [utf8('#!/bin/sh'), riscv, concat([binary.subarray(0, 20), source])])
    await t.rejects(readBinaryInfo(splitAt(file, 20)), { code: 'JGD_BAD_REQUEST' })
})

t.test('a release must leave no machine at another version', async (t) => {
  const parse = (text: string) =>
    text.split(', ').map((name) => {
      const [architecture, version] = name.split(' ') as [Architecture, string]
      return { name, architecture, version, featureLevel: 1 }
    })
  const changed = (files: string, machines: string): string =>
    machinesWithBinary(parse(files), parse(machines))
      .map(({ name }) => name)
      .join(', ')
  t.equal(changed('amd64 2, arm64 2', 'amd64 1, arm64 1'), 'amd64 1, arm64 1')
  t.equal(changed('amd64 2', 'amd64 1, arm64 2'), 'amd64 1')
  t.equal(changed('arm64 1', 'amd64 1'), '')
  t.throws(() => changed('arm64 2', 'amd64 1'), { code: 'JGD_CONFLICT' })
  t.throws(() => changed('amd64 2', 'amd64 1, arm64 1'), {
    code: 'JGD_CONFLICT',
    hint: /jangada cluster upgrade jangada jangada-arm64$/,
  })
  t.throws(() => changed('amd64 2, arm64 3', 'amd64 1'), { code: 'JGD_BAD_REQUEST' })
  t.throws(() => changed('amd64 2, amd64 2', 'amd64 1'), { code: 'JGD_BAD_REQUEST' })
})
