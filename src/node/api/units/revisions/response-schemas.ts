/** The response schemas of the routes for the revisions of units. */
import * as Type from 'typebox'
import { integer, list, namedSchema, string, strings, time } from '../../fields.ts'
import { unitChangeResponseSchema, unitNameField } from '../../response-schemas.ts'
import type { Shape } from '../../responses.ts'

const unitRevisionSchema = namedSchema('UnitRevision', 'A file that a unit has, or has had.', {
  number: integer('The number of the revision. The first one is 1.'),
  submittedMs: time('When the unit got this file.'),
  hash: string("The hash of the file's content."),
  file: string('The unit file.'),
  rollbackCause: Type.Optional(string('For an automatic rollback: the failure that caused it.')),
  instances: Type.Optional(
    integer(
      'Only for a template: the number of instances with this content. They count for the newest such revision.',
    ),
  ),
})
export type UnitRevision = Shape<typeof unitRevisionSchema>

export const unitRevisionsResponseSchema = namedSchema(
  'UnitRevisionsResponse',
  'The revisions of a template or a single unit.',
  {
    name: unitNameField,
    revisions: list(unitRevisionSchema, 'The stored revisions. The current one comes last.'),
    watchedUnits: strings('The leader rolls back if one of these units fails during the update.'),
  },
)
export type UnitRevisionsResponse = Shape<typeof unitRevisionsResponseSchema>

export const rollbackResponseSchema = namedSchema('RollbackResponse', 'The result of a rollback.', {
  number: integer('The number of the current revision, after the rollback.'),
  restored: integer('The number of the revision whose file was restored.'),
  units: list(
    unitChangeResponseSchema,
    'The units that get the file. The leader changes the instances of a template in the next moments.',
  ),
  otherInstances: integer('The number of instances that keep a different file.'),
})
export type RollbackResponse = Shape<typeof rollbackResponseSchema>
