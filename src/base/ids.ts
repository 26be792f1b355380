/**
 * Branded identifiers. Where an identifier is expected, the compiler rejects plain strings, plain numbers and
 * identifiers of another kind.
 */
import { assert } from './assert.ts'

declare const brand: unique symbol
type Branded<T, B extends string> = T & { readonly [brand]: B }

/** 32 lower-case hex digits. Does not change during a machine's life (see `core/trust/machine-id`). */
export type MachineId = Branded<string, 'MachineId'>
/** 32 lower-case hex digits. `jangada init` creates it once. */
export type ClusterId = Branded<string, 'ClusterId'>
/**
 * The id of a Raft member: a safe integer > 0, assigned through the log and never used again. 0 means "none".
 */
export type MemberId = Branded<number, 'MemberId'>
/** A Raft term: a safe integer ≥ 0. */
export type Term = Branded<number, 'Term'>
/** A position in the Raft log: a safe integer ≥ 0; the first entry has index 1. */
export type Index = Branded<number, 'Index'>
/** A store revision: a safe integer ≥ 0. Grows by one with each transaction that writes. */
export type Revision = Branded<number, 'Revision'>
/** A unit's full name: `web.service`, `web@3.service`. */
export type UnitName = Branded<string, 'UnitName'>
/**
 * Grows each time a unit is placed: it is the store revision of the placement. An agent refuses a placement
 * that is older than one it has seen.
 */
export type Generation = Branded<number, 'Generation'>

const hexId = /^[0-9a-f]{32}$/

export const machineId = (text: string): MachineId => {
  assert(hexId.test(text), 'a machine id is 32 lower-case hex digits')
  return text as MachineId
}
export const isMachineId = (text: string): text is MachineId => hexId.test(text)
/**
 * The length of fleet's short form of a machine id. Unit files may use this form, and tables show it where it is
 * unambiguous. All other output has the full id, because the ids of one vendor's machines begin alike.
 */
export const shortIdDigits = 8
const shortId = /^[0-9a-f]{8}$/
export const isShortMachineId = (text: string): boolean => shortId.test(text)
/** Whether `text` is `id` or the short form of `id`. */
export const matchesMachineId = (text: string, id: MachineId): boolean =>
  text === id || (text.length === shortIdDigits && id.startsWith(text))
export const clusterId = (text: string): ClusterId => {
  assert(hexId.test(text), 'a cluster id is 32 lower-case hex digits')
  return text as ClusterId
}
const requireNatural = (value: number, what: string): number => {
  assert(Number.isSafeInteger(value) && value >= 0, `${what} is a safe integer >= 0`)
  return value
}
export const memberId = (value: number): MemberId =>
  requireNatural(value, 'a member id') as MemberId
export const term = (value: number): Term => requireNatural(value, 'a term') as Term
export const index = (value: number): Index => requireNatural(value, 'an index') as Index
export const revision = (value: number): Revision => requireNatural(value, 'a revision') as Revision
export const generation = (value: number): Generation =>
  requireNatural(value, 'a generation') as Generation
/** The caller has checked the name (`core/units/names`) or read it from a record. */
export const unitName = (text: string): UnitName => text as UnitName

/** No member: no leader is known, or no vote was cast. */
export const noMember = 0 as MemberId

/** The pattern of a MAC address in schemas: six lower-case hex pairs with colons. */
export const macPattern = '^([0-9a-f]{2}:){5}[0-9a-f]{2}$'
