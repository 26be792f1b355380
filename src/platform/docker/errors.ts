/** Turns errors of the Docker engine into `JangadaError`s. */
import { describeError, EngineRefusal, JangadaError } from '../../base/errors.ts'
import type { StartFault } from '../../base/units/run.ts'

/** The HTTP status of an error from `engineError` or from dockerode; undefined when there is none. */
export function statusOf(error: unknown): number | undefined {
  const { statusCode } = (error ?? {}) as { statusCode?: unknown }
  return typeof statusCode === 'number' ? statusCode : undefined
}

export const isNotFoundError = (error: unknown): boolean => statusOf(error) === 404

/** Whether dockerd has answered that it cannot reach containerd. The pattern matches gRPC's error messages. */
export const isRuntimeUnavailable = (error: unknown): boolean =>
  error instanceof JangadaError &&
  statusOf(error) === 500 &&
  /(transport is closing|connection error: |error reading from server: ).*: unavailable$/s.test(
    error.message,
  )

/**
 * Converts an error of dockerode to a `JangadaError`. An error without an HTTP status means that the engine does not
 * answer: there is no socket, the connection broke, or the time limit passed.
 */
export function engineError(error: unknown): JangadaError {
  if (error instanceof JangadaError) return error
  const status = statusOf(error)
  if (status === undefined) {
    const message = `the container engine does not answer: ${describeError(error)}`
    return new JangadaError('JGD_ENGINE_DOWN', message, {
      cause: error,
      hint: 'dockerd may be stopped, or its machine overloaded: jangada doctor',
    })
  }
  const { json } = error as { json?: { message?: unknown } }
  // For a streaming request, the engine's text appears only inside dockerode's error message.
  const message =
    typeof json?.message === 'string'
      ? json.message
      : describeError(error)
          .replace(/^\(HTTP code \d+\) .*? - /, '')
          .trim()
  const code =
    status === 404 ? 'JGD_NOT_FOUND' : status === 409 ? 'JGD_CONFLICT' : 'JGD_BAD_REQUEST'
  return Object.assign(
    new EngineRefusal(code, withoutRuntimePrefixes(message), { details: faultDetails(message) }),
    {
      statusCode: status,
    },
  )
}

/** The `details` that `faultOf` reads. The engine has no error codes, so this reads its text. */
export function faultDetails(message: string): { fault: StartFault } | undefined {
  if (message.includes('exec: "')) return { fault: 'file' }
  // A mount can be read-only because the unit's file says so.
  if (/(error mounting "|creating mount source path).*read-only file system/s.test(message))
    return undefined
  const isDiskError = /no space left on device|read-only file system|input\/output error/.test(
    message,
  )
  return isDiskError ? { fault: 'machine' } : undefined
}

/** Each layer from dockerd down to runc puts its own words before the reason for a failed start. */
const withoutRuntimePrefixes = (message: string): string =>
  message.replace(/^.*unable to start container process: (.*?)(?:: unknown)?$/s, '$1')
