/** The responses of fleet's API. As in fleet, a field without a value is left out. */
import * as Type from 'typebox'
import {
  desiredStateSchema,
  labelsField,
  machineIdField,
  unitNameField,
} from '../response-schemas.ts'
import { namedSchema, integer, list, string } from '../fields.ts'
import { withDescription, type Shape } from '../responses.ts'

const nextPageToken = Type.Optional(
  string('Pass this token as `nextPageToken` to get the next page. That page may be empty.'),
)

const machineSchema = namedSchema('FleetMachine', 'A machine that is ready.', {
  id: machineIdField,
  metadata: Type.Optional(labelsField),
  primaryIP: Type.Optional(string('The IPv4 address of the machine.')),
})
export type FleetMachine = Shape<typeof machineSchema>

export const machinePageSchema = namedSchema('FleetMachinePage', 'A page of the machines.', {
  nextPageToken,
  machines: Type.Optional(list(machineSchema)),
})

export const unitSchema = namedSchema('FleetUnit', 'A unit with the options of its file.', {
  currentState: Type.Optional(
    withDescription(desiredStateSchema, 'The current state of the unit.'),
  ),
  desiredState: desiredStateSchema,
  machineID: Type.Optional(machineIdField),
  name: unitNameField,
  options: list(Type.Object({ name: string(), section: string(), value: Type.Optional(string()) })),
})
export type FleetUnit = Shape<typeof unitSchema>

export const unitPageSchema = namedSchema('FleetUnitPage', 'A page of the units.', {
  nextPageToken,
  units: Type.Optional(list(unitSchema)),
})

export const unitStateSchema = namedSchema('FleetUnitState', 'The state of a unit on a machine.', {
  hash: string('The SHA-1 of the options of the unit file.'),
  machineID: machineIdField,
  name: unitNameField,
  systemdActiveState: string('For example `active`.'),
  systemdLoadState: string('For example `loaded`.'),
  systemdSubState: string('For example `running`.'),
})
export type FleetUnitState = Shape<typeof unitStateSchema>

export const unitStatePageSchema = namedSchema('FleetUnitStatePage', 'A page of the states.', {
  nextPageToken,
  states: Type.Optional(list(unitStateSchema)),
})

export const errorResponseSchema = namedSchema('FleetErrorResponse', 'The request has failed.', {
  error: Type.Object({ code: integer('The HTTP status.'), message: string('May be empty.') }),
})
