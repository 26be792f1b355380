/**
 * The identity of the member that a log directory belongs to. A member's promises (its votes and
 * its acknowledgements) are in its log. A directory without an identity therefore always belongs to
 * a new member: a member must never return under its old id with an empty log.
 */
import { crc32 } from 'node:zlib'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { type ClusterId, clusterId, type MemberId, memberId } from '../../base/ids.ts'
import { type Disk, replaceFile } from '../../ports/files/disk.ts'
import { damagedLogError, unknownVersionError } from './errors.ts'
import { type WalPaths } from './paths.ts'

export interface WalIdentity {
  readonly clusterId: ClusterId
  readonly memberId: MemberId
  /**
   * 32 random hex digits, new for each log directory. They reveal when an old copy of a directory has been restored.
   */
  readonly incarnation: string
}

export const identityFormat = 1
const hexId = /^[0-9a-f]{32}$/

/**
 * Writes one line of JSON and one line with its CRC, so that the file can be read without a tool.
 * This file is written last when a log directory is created, so an interrupted creation leaves no identity.
 */
export async function writeIdentity(
  disk: Disk,
  paths: WalPaths,
  identity: WalIdentity,
): Promise<void> {
  const line = JSON.stringify({ format: identityFormat, ...identity })
  await replaceFile(disk, paths.identity, utf8(`${line}\n${checksum(line)}\n`))
}

/** Returns undefined when there is no identity. Rejects with JGD_WAL_DAMAGED or JGD_WAL_VERSION. */
export async function readIdentity(disk: Disk, paths: WalPaths): Promise<WalIdentity | undefined> {
  if (!(await disk.exists(paths.identity))) return undefined
  const [line = '', sum = ''] = fromUtf8(await disk.readFile(paths.identity)).split('\n')
  if (checksum(line) !== sum)
    throw damagedLogError(paths.identity, 0, 'its checksum does not match')
  const fields = JSON.parse(line) as Record<string, unknown>
  if (fields['format'] !== identityFormat) {
    throw unknownVersionError(paths.identity, Number(fields['format']), identityFormat)
  }
  const { clusterId: cluster, memberId: member, incarnation } = fields
  const isWhole =
    typeof cluster === 'string' &&
    hexId.test(cluster) &&
    Number.isSafeInteger(member) &&
    typeof incarnation === 'string' &&
    hexId.test(incarnation)
  if (!isWhole) throw damagedLogError(paths.identity, 0, 'a field is missing')
  return { clusterId: clusterId(cluster), memberId: memberId(member as number), incarnation }
}

export function sameIdentity(a: WalIdentity, b: WalIdentity): boolean {
  return a.clusterId === b.clusterId && a.memberId === b.memberId && a.incarnation === b.incarnation
}

const checksum = (line: string): string => crc32(utf8(line)).toString(16).padStart(8, '0')
