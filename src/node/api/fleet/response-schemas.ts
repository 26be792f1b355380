/** The responses of fleet's API. As in fleet, a field without a value is left out. */
import * as Type from 'typebox'
import {
  desiredStateSchema,
  labelsField,
  machineIdField,
  unitNameField,
} from '../response-schemas.ts'
import { component, integer, list, string } from '../fields.ts'
import { described, type Shape } from '../responses.ts'

const nextPageToken = Type.Optional(string('Send it to get the next page, which may be empty.'))

const machineSchema = component('FleetMachine', 'A machine that is ready.', {
  id: machineIdField,
  metadata: Type.Optional(labelsField),
  primaryIP: Type.Optional(string('The IPv4 address of the machine.')),
})
export type FleetMachine = Shape<typeof machineSchema>

export const machinePageSchema = component('FleetMachinePage', 'A page of the machines.', {
  nextPageToken,
  machines: Type.Optional(list(machineSchema)),
})

export const unitSchema = component('FleetUnit', 'A unit with the options of its file.', {
  currentState: Type.Optional(described(desiredStateSchema, 'The state that it has reached.')),
  desiredState: desiredStateSchema,
  machineID: Type.Optional(machineIdField),
  name: unitNameField,
  options: list(Type.Object({ name: string(), section: string(), value: Type.Optional(string()) })),
})
export type FleetUnit = Shape<typeof unitSchema>

export const unitPageSchema = component('FleetUnitPage', 'A page of the units.', {
  nextPageToken,
  units: Type.Optional(list(unitSchema)),
})

export const unitStateSchema = component('FleetUnitState', 'The state of a unit on a machine.', {
  hash: string('The SHA-1 of the options of the unit file.'),
  machineID: machineIdField,
  name: unitNameField,
  systemdActiveState: string('For example `active`.'),
  systemdLoadState: string('For example `loaded`.'),
  systemdSubState: string('For example `running`.'),
})
export type FleetUnitState = Shape<typeof unitStateSchema>

export const unitStatePageSchema = component('FleetUnitStatePage', 'A page of the states.', {
  nextPageToken,
  states: Type.Optional(list(unitStateSchema)),
})

export const errorResponseSchema = component('FleetErrorResponse', 'The request has failed.', {
  error: Type.Object({ code: integer('The HTTP status.'), message: string('May be empty.') }),
})
