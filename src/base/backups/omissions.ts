/** The data that a backup leaves out, and the words for it. */

/** In the order in which they are shown. */
export const omissionReasons = [
  'removed-machine',
  'anonymous',
  'host-path',
  'uploaded',
  'driver',
  'per-machine',
  'disposable',
  'excluded',
] as const
export type OmissionReason = (typeof omissionReasons)[number]

export interface Omission {
  /** `VOLUME`, or `SERVICE:PATH`. `--exclude` is compared with it. */
  readonly name: string
  readonly reason: OmissionReason
}

/** The data that the last successful backups lack, unless all targets exclude it. */
export interface UnsavedData {
  readonly hasTarget: boolean
  /** A backup could have these. */
  readonly volumes: readonly string[]
  readonly leftOut: readonly Omission[]
}

/** Data of a unit for which the cluster has no volume that it could export. */
export type OtherData =
  | { readonly reason: 'host-path' | 'disposable' | 'uploaded'; readonly path: string }
  | { readonly reason: 'driver' | 'per-machine'; readonly volume: string }

/** Whether the operator has said that backups need not have the data. */
export const isAccepted = ({ reason }: Omission): boolean =>
  reason === 'excluded' || reason === 'disposable'

export const omissionTexts: Readonly<Record<OmissionReason, string>> = {
  'removed-machine':
    'on a machine that was removed. Restore each from an earlier backup, or give it up with "jangada volume forget NAME"',
  anonymous:
    'in a volume without a name, such as a VOLUME of the image. Dump the data, name a volume at exactly this path, and load the dump: the new volume does not get the data',
  'host-path': 'in a host path. Use a named volume',
  uploaded: 'written into uploaded files. Mount them read-only, or use a named volume',
  driver: 'in a volume with another driver, or with driver options. Back it up at its source',
  'per-machine': 'in a volume that each machine has for itself',
  disposable: 'declared disposable',
  excluded: 'by --volume or --exclude',
}

/** A line is cut after this many characters, unless it has only one name. */
const lineCharacters = 700

/** Names all omissions, with a line or more for each reason. */
export function omissionLines(omissions: readonly Omission[]): string[] {
  return omissionReasons.flatMap((reason) => {
    const lists: string[] = []
    for (const { name } of omissions.filter((each) => each.reason === reason)) {
      const last = lists.at(-1)
      if (last === undefined || last.length + name.length > lineCharacters) lists.push(name)
      else lists[lists.length - 1] = `${last}, ${name}`
    }
    return lists.map((names) => `Left out: ${names} (${omissionTexts[reason]})`)
  })
}
