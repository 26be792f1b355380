/** The response schemas of the routes for services and their histories. */
import * as Type from 'typebox'
import * as records from '../../../core/records/schemas/service.ts'
import { fieldsOf, flag, integer, list, namedSchema, oneOf, string, strings } from '../fields.ts'
import {
  listingSchema,
  unitChangeResponseSchema,
  unitNameField,
  unitRowSchema,
} from '../response-schemas.ts'
import type { Shape } from '../responses.ts'

export const serviceRowSchema = namedSchema('ServiceRow', 'A service, as the leader judges it.', {
  name: string('The name of the template, or of the unit if it has none.'),
  project: Type.Optional(string('The project that the service belongs to.')),
  phase: oneOf(
    [...records.phases],
    '`progressing`: units are starting, stopping or being updated. `ready`: all launched units are up to date, and ' +
      'serve or have completed. `paused`: an update waits for a unit that has failed or has no machine. `blocked`: ' +
      'a unit has failed, has no machine, or waits for a stopped dependency or a missing volume. `stopped`: no unit is launched or runs.',
  ),
  ...fieldsOf(records.serviceStatusSchema, {
    counts:
      'The launched units; those that have their wanted version; those that serve or have completed; and those that have completed. ' +
      'A global unit counts once for each machine.',
    waitsFor:
      'The unit that keeps the service from being ready or stopped. `reason` is empty for anonymous callers, and with the scope `monitor`.',
    progress:
      'Since when it is `progressing`, and when it counts as stalled unless it advances, in Unix milliseconds.',
    registryDigest: 'The digest of the image of the current revision, once it has recorded one.',
    onlyMachine: 'Set if several replicas serve, but all on the machine with this id.',
    lastRestart: 'The unit that was last restarted after a crash, and when, in Unix milliseconds.',
  }),
})
export type ServiceRow = Shape<typeof serviceRowSchema>

const serviceUnitSchema = namedSchema('ServiceUnit', 'A unit of a service, on one machine.', {
  ...unitRowSchema.properties,
  revision: Type.Optional(
    integer(
      "The number of the newest revision in the history that has the unit's file, or that of its old run while that goes on. Absent if none has it.",
    ),
  ),
  isBeingRemoved: flag(
    'Its service was removed from the project, whose history may be gone already.',
  ),
  addresses: strings(
    'Where the unit answers while it serves, such as `https://shop.example.com`, `10.0.0.2:8080` or `10.0.0.2:53/udp`: ' +
      'its first 16 host names and fixed published ports. Empty for callers with the scope `monitor`.',
  ),
})
export type ServiceUnit = Shape<typeof serviceUnitSchema>

export const servicesResponseSchema = namedSchema(
  'ServicesResponse',
  'The services of the cluster.',
  {
    ...listingSchema.properties,
    services: list(
      Type.Object({
        ...serviceRowSchema.properties,
        units: Type.Optional(list(serviceUnitSchema, 'Only with `units=true`.')),
        hasMoreUnits: flag('`brief=true` has left out some units.'),
      }),
    ),
  },
)
export type ServicesResponse = Shape<typeof servicesResponseSchema>

export const historyRowSchema = namedSchema('HistoryRow', 'A revision in a history.', {
  ...fieldsOf(records.historyEntrySchema, {
    number: 'The number of the revision. The first one is 1.',
    createdMs: 'When the revision was added, in Unix milliseconds.',
    author: 'Who added it.',
    cause: '`scale`: only the numbers of replicas have changed.',
    restores: 'For a rollback: the number of the revision that it restores.',
  }),
  rollbackCause: Type.Optional(string('For an automatic rollback: the failure that caused it.')),
  outcome: Type.With(records.outcomeSchema, {
    description: 'How its rollout has ended. `unfinished`: it has neither succeeded nor failed.',
  }),
})
export type HistoryRow = Shape<typeof historyRowSchema>

const unitRevisionSchema = namedSchema('UnitRevision', 'A file that a unit has, or has had.', {
  ...historyRowSchema.properties,
  hash: string(
    "The hash of the file's content. It has a suffix if the same file has run with another image.",
  ),
  registryDigest: Type.Optional(
    string('The digest of the image that the revision runs, if it has recorded one.'),
  ),
  file: string('The unit file.'),
  instances: Type.Optional(
    integer(
      'Only for a template: the number of instances with this content. They count for the newest such revision.',
    ),
  ),
})

export const unitRevisionsResponseSchema = namedSchema(
  'UnitRevisionsResponse',
  'The revisions of a template or a single unit.',
  {
    name: unitNameField,
    revisions: list(unitRevisionSchema, 'The stored revisions. The current one comes last.'),
  },
)
export type UnitRevisionsResponse = Shape<typeof unitRevisionsResponseSchema>

export const rollbackRequestSchema = Type.Object({
  to: Type.Optional(
    Type.Integer({
      minimum: 1,
      description: 'The revision to restore. The default is the previous one.',
    }),
  ),
  basedOn: Type.Optional(
    Type.Integer({
      minimum: 1,
      description: 'The request is refused unless this is the number of the current revision.',
    }),
  ),
})

export const rollbackResponseSchema = namedSchema('RollbackResponse', 'The result of a rollback.', {
  number: integer('The number of the current revision, after the rollback.'),
  restored: integer('The number of the revision whose file was restored.'),
  units: list(unitChangeResponseSchema, 'The units that get the file, each in its turn.'),
  otherInstances: integer('The number of instances that keep a different file.'),
})

export const pullResponseSchema = namedSchema('PullResponse', 'The result of a pull.', {
  number: integer('The number of the current revision, after the pull.'),
  registryDigest: string('The digest that the tag has in the registry.'),
  units: list(unitChangeResponseSchema, 'The units that get the image, each in its turn.'),
  otherInstances: rollbackResponseSchema.properties.otherInstances,
})

export const namesResponseSchema = namedSchema('NamesResponse', 'The names of services.', {
  services: list(
    Type.Object({
      name: string('The name of the template, or of the unit if it has none.'),
      project: Type.Optional(string('The Compose project to which it belongs.')),
      isOneOff: flag('It has only the container of one `compose run`.'),
    }),
  ),
})
export type ServiceName = Shape<typeof namesResponseSchema>['services'][number]
