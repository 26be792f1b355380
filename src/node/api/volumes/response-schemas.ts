/** The API's responses about the copies of volumes, and the operations on them. */
import * as Type from 'typebox'
import {
  volumeOperationSchema,
  volumeSetSchema,
  volumeStoreSchema,
} from '../../../core/records/schemas/volume.ts'
import { boolean, fieldsOf, integer, list, namedSchema, number } from '../fields.ts'
import { oneOf, string, strings, time } from '../fields.ts'
import type { Shape } from '../responses.ts'

const { Optional } = Type
const machine = { machine: string('The id of the machine.'), machineName: string('Its name.') }

export const volumeOperationRowSchema = namedSchema('VolumeOperation', 'A change of volumes.', {
  ...fieldsOf(volumeOperationSchema, {
    id: 'The id of the operation.',
    kind: '`pool` moves volumes into the pool, where they can have standby copies.',
    phase: 'An export can be read when it is `ready`. From `starting` on, the change is made.',
    volumes: 'The volumes that stay together.',
    isAutomatic: 'A policy or a drain has begun the operation.',
    startedMs: 'When the operation began, in Unix milliseconds.',
    stoppedMs: 'When the units were told to stop, in Unix milliseconds.',
    resumedMs: 'When they were allowed to start again, in Unix milliseconds.',
    loss: 'A failover loses the writes after `copyMs`. They span at most `lossMs`. If the owner has shut down in order, `lastRound` is `complete` when nothing is lost, and otherwise `failed`.',
    error: 'Why the operation has failed.',
  }),
  from: string('The name of the machine that had the volumes.'),
  to: string('The name of the machine that gets them.'),
  bytes: integer('The bytes that have arrived in this phase.'),
  totalBytes: Optional(integer('An estimate of their total.')),
})
export type VolumeOperationRow = Shape<typeof volumeOperationRowSchema>

export const volumePlanSchema = namedSchema('VolumePlan', 'What an operation would do.', {
  ...Type.Pick(volumeOperationRowSchema, ['kind', 'volumes', 'from', 'to', 'loss']).properties,
  bytes: integer('The size of the data that is copied. 0 for a failover.'),
  usesSnapshot: boolean('The data is copied while the units run.'),
  units: strings('The units that would stop.'),
})
export type VolumePlan = Shape<typeof volumePlanSchema>

export const volumeCopiesSchema = namedSchema('VolumeCopies', 'The copies of a pooled volume.', {
  ...fieldsOf(volumeSetSchema, {
    volumes: 'The volumes that are copied together.',
    policy:
      '`copies` counts the owner too. `intervalMs` is the time between two rounds of copying.',
    shortage: 'Why there are fewer standbys than the policy asks for.',
  }),
  standbys: list(
    Type.Object({
      ...machine,
      isReady: boolean('The machine is ready, and its pool is not broken.'),
      takenMs: Optional(time('The time of its copy; absent until the first one is complete.')),
      ageMs: Optional(number('The age of that copy.')),
      error: Optional(string('Why the last round has failed.')),
    }),
    'The newest copy comes first.',
  ),
})

export const volumeStoreRowSchema = namedSchema('VolumeStore', 'The data on one machine.', {
  ...machine,
  ...fieldsOf(volumeStoreSchema, {
    pool: 'The space in its pool.',
    poolProblem: 'Why the machine cannot use a pool.',
    aside:
      'Old data that was set aside. Each directory has a subdirectory for each volume. With the cause `takeover` or `newer`, it may have writes that the volume lacks.',
  }),
})

export const operationQuery = Type.Object({
  kind: oneOf(['move', 'failover', 'export', 'import'], 'What to do with the volume.'),
  machine: Optional(string('The target of a move or a failover. By default, the best machine.')),
  isOwnerOff: Optional(boolean('Confirms that the lost machine with the volume is switched off.')),
})
export type OperationQuery = Shape<typeof operationQuery>
