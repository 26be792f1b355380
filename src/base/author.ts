/** The author of an event: the person, program or node whose action the event reports. */
import { assertNever } from './assert.ts'

export const authorKinds = ['token', 'root', 'leader', 'node'] as const

export interface Author {
  readonly kind: (typeof authorKinds)[number]
  /**
   * The name or id of the token, or the name of the machine on which root, the leader or the node acted. Empty if the
   * reader is not allowed to see the name of a token.
   */
  readonly name: string
}

/** For example `token alice`, `root on n1` or `leader n2`. */
export function authorText({ kind, name }: Author): string {
  switch (kind) {
    case 'token':
      return name === '' ? `a ${kind}` : `${kind} ${name}`
    case 'root':
      return `root on ${name}`
    case 'leader':
    case 'node':
      return `${kind} ${name}`
    default:
      return assertNever(kind)
  }
}
