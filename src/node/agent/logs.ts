/** Reads the output of a unit on this machine, for other machines and the API. */
import * as Type from 'typebox'
import { JangadaError } from '../../base/errors.ts'
import { ownerOf } from '../../core/reconcile/labels.ts'
import type { ContainerFacts, Containers } from '../../ports/containers.ts'
import type { HostUnits } from '../../ports/host-units.ts'
import { checker } from '../replica/wire-schemas.ts'
import type { CallContext, CallMethods } from '../wire/calls.ts'
import { lastLines, type PreviousRuns } from './previous-runs.ts'

/**
 * UTF-16 code units in one item of the streaming call. Together with the call's window, this bounds the
 * memory that a slow reader costs.
 */
const chunkLengthMax = 16_384
const tailMax = 10_000

const checkRequest = checker(
  Type.Object({
    unit: Type.String({ maxLength: 256 }),
    tail: Type.Integer({ minimum: 0, maximum: tailMax }),
    follow: Type.Boolean(),
    previous: Type.Optional(Type.Boolean()),
  }),
)

export interface LogsRequest {
  readonly unit: string
  /** The number of lines from the end. */
  readonly tail: number
  readonly follow: boolean
  /**
   * Reads the output of the unit's previous run. That run has ended, so `follow` has no
   * effect.
   */
  readonly previous?: boolean
}

export interface LogsContext {
  readonly clusterId: string
  readonly containers: Containers
  /** Undefined while the engine does not answer. */
  readonly listedContainers: () => readonly ContainerFacts[] | undefined
  readonly previousRuns: Pick<PreviousRuns, 'read'>
  /** The journals of the host units. Absent where no unit can be a host unit. */
  readonly journals?: Pick<HostUnits, 'logs'> & { readonly has: (unit: string) => boolean }
}

/**
 * The streaming call `agent.logs` takes `{unit, tail, follow}` and sends text in chunks that never split a
 * character. A request with `previous` uses the streaming call `agent.previous-logs`, because an agent that
 * does not know `previous` would send the output of the current run.
 */
export function logMethods(context: LogsContext): CallMethods {
  const read = (body: unknown, _context: CallContext, signal: AbortSignal): AsyncIterable<string> =>
    readText(context, checkRequest(body), signal)
  return {
    calls: new Map(),
    streamingCalls: new Map([
      ['agent.logs', read],
      ['agent.previous-logs', read],
    ]),
  }
}

/** Rejects with JGD_ENGINE_DOWN, or JGD_NOT_FOUND when the unit has no container here. */
export async function* readLogs(
  { containers, listedContainers, clusterId, previousRuns, journals }: LogsContext,
  { unit, tail, follow, previous = false }: LogsRequest,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  if (journals?.has(unit) === true) {
    if (previous) {
      const message = `${unit} is a host unit, whose journal has all its runs`
      throw new JangadaError('JGD_NOT_FOUND', message, { hint: 'omit --previous' })
    }
    yield* journals.logs(unit, { tail, follow }, signal)
    return
  }
  if (previous) {
    const output = await previousRuns.read(unit)
    if (output === undefined) {
      throw new JangadaError('JGD_NOT_FOUND', `this machine has no earlier run of ${unit}`, {
        hint: `if it ran elsewhere before: jangada logs --previous ${unit} --machine NAME`,
      })
    }
    yield lastLines(output, tail)
    return
  }
  const listed = listedContainers()
  if (listed === undefined) {
    throw engineDownError()
  }
  const container = newestContainer(listed, clusterId, unit)
  if (container === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', `${unit} has no container on this machine`, {
      hint:
        (await previousRuns.read(unit)) === undefined
          ? `see "jangada units": it may not have started yet`
          : `for the output of its last run: jangada logs --previous ${unit}`,
    })
  }
  yield* containers.logs(container.id, { tail, follow }, signal)
}

export const engineDownError = (): JangadaError =>
  new JangadaError('JGD_ENGINE_DOWN', 'the container engine of this machine does not answer')

async function* readText(
  context: LogsContext,
  request: LogsRequest,
  signal: AbortSignal,
): AsyncGenerator<string> {
  const decoder = new TextDecoder()
  for await (const bytes of readLogs(context, request, signal)) {
    yield* splitText(decoder.decode(bytes, { stream: true }))
  }
  yield* splitText(decoder.decode())
}

function* splitText(text: string): Generator<string> {
  let at = 0
  while (at < text.length) {
    let end = Math.min(text.length, at + chunkLengthMax)
    // Do not split a surrogate pair.
    const last = text.charCodeAt(end - 1)
    if (end < text.length && last >= 0xd800 && last <= 0xdbff) end -= 1
    yield text.slice(at, end)
    at = end
  }
}

/** The unit's running container, or else the one that started last. */
export function newestContainer(
  candidates: readonly ContainerFacts[],
  clusterId: string,
  unit: string,
): ContainerFacts | undefined {
  const running = (each: ContainerFacts): number => (each.state === 'running' ? 1 : 0)
  return candidates
    .filter((container) => {
      const owner = ownerOf(container)
      return owner?.clusterId === clusterId && owner.unit === unit
    })
    .toSorted((a, b) => running(b) - running(a) || (b.startedAtMs ?? 0) - (a.startedAtMs ?? 0))[0]
}
