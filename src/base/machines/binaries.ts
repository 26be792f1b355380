/**
 * The `jangada` binaries of a release: one for each architecture. A machine cannot run a binary of another
 * architecture, so this module identifies a binary by its bytes.
 */
import { assertPresent } from '../assert.ts'
import { toLatin1 } from '../encoding/bytes.ts'
import { JangadaError } from '../errors.ts'
import { type Architecture, withArchitecture } from './architecture.ts'

export interface BinaryInfo {
  readonly architecture: Architecture
  readonly version: string
  /** The highest feature level that the binary supports. */
  readonly featureLevel: number
}

/** The beginning of an ELF header, up to and including `e_machine`. */
export const elfHeadBytes = 20
const architectureOfElfMachine: Readonly<Record<string, Architecture>> = {
  '\x3e\0': 'amd64',
  '\xb7\0': 'arm64',
}

/** Undefined unless `head` begins an ELF file of a supported architecture. */
export function readElfArchitecture(head: Uint8Array): Architecture | undefined {
  const text = toLatin1(head.subarray(0, elfHeadBytes))
  return text.startsWith('\x7fELF') ? architectureOfElfMachine[text.slice(18)] : undefined
}

/** The line of `scripts/lib/entry.cjs`. The text of this pattern is in the binary too, and does not match. */
const marker = /@\(#\)jangada ([\w.+-]{1,64}) feature level (\d{1,6})\n/
const markerCharactersMax = 128

/** Rejects with JGD_BAD_REQUEST if the file is not a `jangada` binary. */
export async function readBinaryInfo(chunks: AsyncIterable<Uint8Array>): Promise<BinaryInfo> {
  let architecture: Architecture | undefined
  let text = ''
  for await (const chunk of chunks) {
    architecture ??= readElfArchitecture(chunk)
    if (architecture === undefined) break
    text = text.slice(-markerCharactersMax) + toLatin1(chunk)
    const [, version, level] = marker.exec(text) ?? []
    if (version !== undefined) return { architecture, version, featureLevel: Number(level) }
  }
  throw new JangadaError('JGD_BAD_REQUEST', 'the file is not a jangada binary', {
    hint: 'use the file jangada or jangada-arm64 of a release',
  })
}

export interface MachineRelease {
  readonly name: string
  readonly architecture: Architecture
  readonly version: string
}

/**
 * Returns the machines for which the release has a binary. Throws JGD_BAD_REQUEST unless the binaries belong to one
 * release, and JGD_CONFLICT if any other machine would stay at another version.
 */
export function machinesWithBinary<Machine extends MachineRelease>(
  binaries: readonly BinaryInfo[],
  machines: readonly Machine[],
): readonly Machine[] {
  const { version } = assertPresent(binaries[0], 'a binary of the release')
  const covered = new Set(binaries.map(({ architecture }) => architecture))
  if (covered.size < binaries.length || binaries.some((each) => each.version !== version)) {
    const files = binaries.map((each) => `${each.version} for ${each.architecture}`).join(', ')
    throw new JangadaError('JGD_BAD_REQUEST', `the files are not one release: ${files}`, {
      hint: 'name one binary for each architecture, all of the same version',
    })
  }
  const left = machines.find((each) => !covered.has(each.architecture) && each.version !== version)
  if (left === undefined) return machines.filter(({ architecture }) => covered.has(architecture))
  const files = [...covered, left.architecture].map((each) => withArchitecture('jangada', each))
  throw new JangadaError(
    'JGD_CONFLICT',
    `${left.name} would stay at ${left.version}, because the ${left.architecture} binary of ${version} is missing`,
    {
      hint: `name all binaries of ${version}: jangada cluster upgrade ${files.toSorted().join(' ')}`,
    },
  )
}
