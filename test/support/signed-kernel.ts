/** A kernel that Debian has signed, for boot loader tests that do not need a whole system image. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { assertPresent } from '../../src/base/assert.ts'
import { debianPrograms } from '../bench/debian-programs.ts'

/** Reads Debian's kernel for virtual machines, because that kernel has the smallest package. */
export async function readSignedKernel(): Promise<Buffer> {
  const depends = execFileSync('apt-cache', ['depends', 'linux-image-cloud-amd64'], {
    encoding: 'utf8',
  })
  const version = assertPresent(/linux-image-(\d\S+)/.exec(depends)?.[1], 'a kernel package')
  const directory = await debianPrograms([`linux-image-${version}`])
  return readFileSync(path.join(directory, `boot/vmlinuz-${version}`))
}
