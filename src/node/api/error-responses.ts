/** The form of the API's errors. `base/errors.ts` has the codes, and the status of each. */
import * as Type from 'typebox'
import type { ErrorCode } from '../../base/errors.ts'
import { namedSchema, string } from './fields.ts'

export const errorBodySchema = namedSchema('ErrorBody', 'An error, with a hint on how to fix it.', {
  // The schema does not list the codes, because a client must accept the codes of later releases.
  code: Type.Unsafe<ErrorCode>(
    Type.String({
      pattern: '^JGD_[A-Z_]+$',
      description: 'For example `JGD_NOT_FOUND`. The meaning of a code never changes.',
    }),
  ),
  message: string('A human-readable description of the cause.'),
  hint: Type.Optional(string('How to fix the error.')),
  details: Type.Optional(Type.Unknown({ description: 'Additional data, depending on the code.' })),
})

export const errorResponseSchema = namedSchema('ErrorResponse', 'The request has failed.', {
  error: errorBodySchema,
})
