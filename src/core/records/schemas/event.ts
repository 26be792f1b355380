/** The record of an event. */
import * as Type from 'typebox'
import { cutText } from '../../../base/text/text.ts'
import { author, text, timeMs, version } from '../fields.ts'

const eventMessageMax = 4096
export const eventUnitsMax = 512

/** `/jangada/events/TIME-RANDOM`: an event that operators can read. Old events are deleted by key range. */
export const eventSchema = Type.Object({
  v: version,
  atMs: timeMs,
  kind: text,
  severity: Type.Union([Type.Literal('info'), Type.Literal('warning'), Type.Literal('alarm')]),
  message: Type.String({ maxLength: eventMessageMax }),
  code: text,
  machine: text,
  unit: text,
  /** The machine from which the unit moves to `machine`. */
  fromMachine: Type.Optional(text),
  /** The project that was changed. */
  project: Type.Optional(text),
  /** The services that a deployment of a project has changed, or all units if `unit` is only the first. */
  units: Type.Optional(Type.Array(text, { maxItems: eventUnitsMax })),
  /** Absent if the caller was not authenticated. */
  author: Type.Optional(author),
})
export type EventRecord = Type.Static<typeof eventSchema>

/** Creates an event record. Cuts a message that is too long. */
export const eventRecord = (
  atMs: number,
  event: Pick<EventRecord, 'kind' | 'severity' | 'message'> & Partial<EventRecord>,
): EventRecord => ({
  v: 1,
  code: '',
  machine: '',
  unit: '',
  atMs,
  ...event,
  message: cutText(event.message, eventMessageMax),
})
