/** The version that a unit should run, and the pointer that makes its machine run it. */
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import type { CountedService, Service } from '../records/schemas/service.ts'
import type { Pointer, StoredUnit, Version } from '../records/schemas/unit.ts'
import { fileHashOf } from '../../base/units/image-digests.ts'
import { pointerOn } from '../../base/units/services.ts'

type MaybeVersion = Omit<Version, 'revision'> & { readonly revision?: string }

/** Removes all other fields. */
export const versionOf = ({
  revision = '',
  mayRunOnHost,
  isUnprivileged,
  submitter,
}: MaybeVersion): Version => ({
  revision,
  ...(mayRunOnHost && { mayRunOnHost }),
  ...(isUnprivileged && { isUnprivileged }),
  ...(submitter && { submitter }),
})

/** Removes all other fields. */
export const pointerOf = (unit: MaybeVersion & Omit<Pointer, keyof Version>): Pointer => ({
  ...versionOf(unit),
  hash: unit.hash,
  ...(unit.restart !== undefined && { restart: unit.restart }),
  ...(unit.secrets && { secrets: unit.secrets }),
})

/**
 * Equal inputs give an equal hash. So a rollback does not replace a container that has never been updated.
 * `secrets` has the `restartVersion` of each secret that the unit uses.
 */
export function pointerTo(
  version: Version,
  restart: number,
  secrets: readonly (readonly [name: string, restartVersion: number | undefined])[],
): Pointer {
  const versions = secrets.flatMap(([name, at]) => (at === undefined ? [] : [[name, at] as const]))
  const lines = [
    version.revision,
    ...(restart === 0 ? [] : [`restart ${restart}`]),
    ...versions.map(([name, at]) => `${name}:${at}`),
  ]
  const isFileOnly = lines.length === 1 && fileHashOf(version.revision) === version.revision
  return {
    ...versionOf(version),
    hash: isFileOnly ? version.revision : toHex(sha1(utf8(lines.join('\n')))),
    ...(restart > 0 && { restart }),
    ...(versions.length > 0 && { secrets: Object.fromEntries(versions) }),
  }
}

/** Returns the unit with `pointer`, and without the fields that belong to its earlier container. */
export function withPointer(
  unit: Pick<StoredUnit, 'name' | 'desired' | 'submittedMs' | 'restartRequests'>,
  pointer: Pointer,
): StoredUnit {
  const { name, desired, submittedMs, restartRequests } = unit
  const requests = restartRequests !== undefined && { restartRequests }
  return { v: 1, name, ...pointer, desired, submittedMs, ...requests }
}

/** The version that a unit of a project should have. */
export function versionOfReplica({ target, canary }: CountedService, unit: string): Version {
  const number = Number(/@(\d+)\./.exec(unit)?.[1] ?? 1)
  return canary !== undefined && number > canary.replicas ? canary.other : target
}

/** The version that a unit should have. */
export function wantedVersion(service: Service | undefined, unit: StoredUnit): Version {
  if (service?.kind === 'counted') return versionOfReplica(service, unit.name)
  const asked = unit.next ?? versionOf(unit)
  const { rollback } = service ?? {}
  const isRolledBack = rollback?.from.includes(asked.revision) && rollback.units.includes(unit.name)
  return isRolledBack === true && rollback !== undefined ? rollback.to : asked
}

/** The number of restart requests that a unit's container should include. */
export const wantedRestart = (service: Service | undefined, unit: StoredUnit): number =>
  (unit.restartRequests ?? 0) + (service?.kind === 'counted' ? service.restartRequests : 0)

/** Whether a client has asked for another file or for a restart, and the pointer on `machine` has not moved yet. */
export function waitsForTurn(
  service: Service | undefined,
  unit: StoredUnit,
  machine: string,
): boolean {
  const { revision, restart = 0 } = pointerOn(unit, machine)
  return (
    revision !== wantedVersion(service, unit).revision || restart !== wantedRestart(service, unit)
  )
}
