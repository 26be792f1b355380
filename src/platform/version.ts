/** The program's version and architecture. */
import { readFileSync } from 'node:fs'
import { assertPresent } from '../base/assert.ts'
import { type Architecture, parseArchitecture } from '../base/machines/architecture.ts'

/** The build defines this constant. It is absent when the program runs from a checkout. */
declare const JANGADA_VERSION: string | undefined

/** The version in package.json, for example `0.1.0`. */
export function version(): string {
  if (typeof JANGADA_VERSION === 'string') return JANGADA_VERSION
  const text = readFileSync(new URL('../../package.json', import.meta.url), 'utf8')
  return (JSON.parse(text) as { version: string }).version
}

export const ownArchitecture = (): Architecture =>
  assertPresent(parseArchitecture(process.arch), 'an architecture for which Jangada is built')
