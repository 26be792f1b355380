/** The API's predictions of the loss of machines. */
import * as Type from 'typebox'
import { keptLossSchema } from '../../leader/alerts/worst-losses.ts'
import { boolean, integer, list, namedSchema, oneOf, string, strings } from '../fields.ts'
import type { Shape } from '../responses.ts'
import { omissionSchema } from '../../../core/records/schemas/backup.ts'

const { Optional } = Type

const serviceOutcomeSchema = namedSchema('ServiceOutcome', 'What a loss does to a service.', {
  service: string('The name of its template, or of its only unit.'),
  outcome: oneOf(
    ['serves', 'restarts', 'moves', 'fails-over', 'down'],
    '`serves`: a healthy container keeps running. `moves`: it stops while a drain moves its volumes. `down`: none runs, and none is replaced.',
  ),
  containers: integer('How many it has now.'),
  stopped: integer('How many of them stop.'),
  replaced: integer('How many of those start again.'),
  to: strings('The names of the machines on which they start.'),
  afterMs: Optional(integer('How long the cluster waits before it starts the last of them.')),
  lossMs: Optional(integer('A failover loses the writes of at most this long.')),
  reason: Optional(string('Why a container is not replaced.')),
  hint: Optional(string('What would help.')),
  isPending: Optional(boolean('The cluster is about to remove the reason.')),
  lacks: Optional(string('A service that stays down, and on which this one depends.')),
  awaits: Optional(string('A service that is away for a while, and on which this one depends.')),
  brokenPromise: Optional(
    oneOf(['failover', 'replicas', 'host-name'], 'What the service has asked for in vain.'),
  ),
})

const lossSchema = namedSchema('PredictedLoss', 'What the loss of some machines does.', {
  name: string('The machines or labels that were asked for.'),
  machines: strings('The names of the machines.'),
  survives: boolean('The quorum holds, and all services, failovers and addresses come through.'),
  keepsQuorum: boolean('A majority of the voters is left.'),
  services: list(serviceOutcomeSchema, 'The services that are affected.'),
  addresses: list(
    Type.Object({
      address: string('The floating address.'),
      to: Optional(string('The name of its next holder, if it gets one.')),
    }),
    'The floating addresses that lose their holder.',
  ),
  woken: strings('The names of the machines that are off, and are woken.'),
})

export const whatIfResponseSchema = namedSchema('WhatIfResponse', 'The predicted losses.', {
  survives: boolean('The cluster survives each of the losses.'),
  losses: list(lossSchema, 'One for each set of machines that fail together.'),
})
export type WhatIfResponse = Shape<typeof whatIfResponseSchema>

export const siteLossSchema = namedSchema(
  'SiteLoss',
  'What is left if all machines are gone for good.',
  {
    survives: boolean(
      'A current backup elsewhere has all data that is not excluded, and the last verification has succeeded.',
    ),
    restore: Optional(
      Type.Object(
        {
          startedMs: integer('When the backup began, in Unix milliseconds.'),
          volumes: Optional(strings('The volumes that it has. Absent if there are over 1,000.')),
          lossMs: integer('The time since the backup began.'),
          lacks: strings(
            'The data that it should have, and does not: `VOLUME`, or `SERVICE:PATH`.',
          ),
          excluded: strings('The data that it leaves out on purpose.'),
          leftOut: list(omissionSchema, 'Those of both that the next backup will not have either.'),
          verifiedAgoMs: Optional(
            integer('The time since a backup of its target was last read back.'),
          ),
          hasFailedVerification: boolean('The last attempt to read a backup back has failed.'),
          isBehind: boolean(
            'A later backup has failed, or is overdue. The repository may be gone.',
          ),
          isOnSite: boolean('The target is a directory on one of the machines.'),
        },
        { description: 'The newest backup of the best target. Absent if there is none.' },
      ),
    ),
  },
)
export type SiteLoss = Shape<typeof siteLossSchema>

const forecastFields = {
  critical: strings('The names of the machines whose loss the cluster would not survive.'),
  ageMs: integer('How long ago the leader began this prediction.'),
  isCurrent: boolean('False if the cluster has changed since, or a copy has grown too old.'),
}

export const keptLossesSchema = namedSchema('KeptLosses', 'Empty while no leader has an answer.', {
  last: Optional(
    Type.Object(
      {
        ...forecastFields,
        machines: integer('How many machines were checked.'),
        losses: list(keptLossSchema, 'The worst losses of a single machine, the worst first.'),
      },
      { description: 'The last prediction.' },
    ),
  ),
})
export type KeptLosses = Shape<typeof keptLossesSchema>

export const forecastResponseSchema = namedSchema(
  'LossSummary',
  'Empty for a limited token, and while no leader has an answer.',
  {
    last: Optional(Type.Object(forecastFields, { description: 'The last prediction.' })),
  },
)
