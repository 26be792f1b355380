/** A login is a secret in the format of `htpasswd`. The proxies get it, and the unit that names it does not. */
import type { OverlaySettings } from '../../base/network/overlay.ts'

/** The cost of bcrypt is limited, because the proxy of all projects computes the hash for each request. */
const userLine =
  /^[\w.@+-]{1,128}:(?:\$2[aby]\$(?:0[4-9]|1[0-2])\$[A-Za-z\d./]{53}|\$apr1\$[A-Za-z\d./]{1,8}\$[A-Za-z\d./]{22})$/

export const loginFormat =
  'a login needs lines of the form USER:HASH, as from "htpasswd -nB USER", with a cost of at most 12'

/** The lines `USER:HASH`. Undefined if there are none, or if a line is something else. */
export function parseUsers(text: string): string[] | undefined {
  const lines = text.split(/\r?\n/).filter((line) => line !== '' && !line.startsWith('#'))
  return lines.length > 0 && lines.every((line) => userLine.test(line)) ? lines : undefined
}

export const loginsOf = (routes: readonly { readonly login?: string }[] = []): string[] => [
  ...new Set(routes.flatMap(({ login }) => login ?? [])),
]

/** The secrets that a file's submitter must be allowed to use, and that the cluster must keep for it. */
export const secretsAndLoginsOf = (file: {
  readonly secrets: readonly string[]
  readonly overlay?: OverlaySettings | undefined
}): readonly string[] => [...file.secrets, ...loginsOf(file.overlay?.hosts)]
