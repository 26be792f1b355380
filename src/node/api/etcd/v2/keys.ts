/** `/v2/keys`: sends each request to its reader or writer, and turns the result into etcd's response. */
import { isJangadaError, type JangadaError } from '../../../../base/errors.ts'
import type { Revision } from '../../../../base/ids.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import { type StoreContext, timeSlicedReader } from '../../../cluster-state/record-access.ts'
import type { AuthorizedRequest, HttpResponse } from '../exchange.ts'
import { timeoutError, V2Error } from './errors.ts'
import { isInFleetView, readFleetView } from './fleet-view.ts'
import { isDirectory, jsonLine, type Listing, listYielding, root, type V2Event } from './nodes.ts'
import { type KeysRequest, parseKeysRequest } from './request.ts'
import { Tree } from './tree.ts'
import { firstRevisionOfWait, Waits } from './wait.ts'
import { type Outcome, Writer } from './writer.ts'

export class Keys {
  readonly #context: StoreContext
  readonly #writer: Writer
  readonly #waits: Waits

  constructor(context: StoreContext) {
    this.#context = context
    this.#writer = new Writer(context)
    this.#waits = new Waits(context)
  }

  async respond(http: AuthorizedRequest, method: KeysRequest['method']): Promise<HttpResponse> {
    try {
      const request = parseKeysRequest(http, method)
      // Read the term before the write. Otherwise a failure of this read would make a committed write look failed.
      const { term } = await this.#context.store.view()
      const { status, revision, body } = await this.#run(request, http)
      const raft = { 'X-Raft-Index': String(revision), 'X-Raft-Term': String(term) }
      return { status, headers: { ...headersAt(revision), ...raft }, body }
    } catch (error) {
      const refusal = isJangadaError(error) ? v2ErrorOf(error) : error
      if (!(refusal instanceof V2Error)) throw error
      const { status, body } = refusal
      return { status, headers: headersAt(body.index), body: jsonLine(body) }
    }
  }

  async #run(request: KeysRequest, { caller, signal }: AuthorizedRequest): Promise<KeysResponse> {
    const context = this.#context
    const { method, path, wait, quorum } = request
    if (isInFleetView(path)) return this.#list(await readFleetView(context, request, caller))
    if (method !== 'GET' && method !== 'HEAD') {
      return responseOf(await this.#writer.change(request, signal), request)
    }
    const tree = await Tree.latest(timeSlicedReader(context), quorum ? 'linearizable' : 'local')
    const { revision } = tree
    if (wait) {
      const from = await firstRevisionOfWait(context, tree, request, signal)
      return { status: 200, revision, body: this.#waits.lines(request, from, signal) }
    }
    const top = path.length === 0 ? root : tree.requireNode(await tree.lookUp(path))
    const contents = isDirectory(top) ? await tree.contentsOf(path, request.recursive) : []
    return this.#list({ top, contents, revision })
  }

  async #list(listing: Listing): Promise<KeysResponse> {
    const { clock } = this.#context
    const body = await new TimeSlices(clock).runToEnd(listYielding(listing, clock.wallMs()))
    return { status: 200, revision: listing.revision, body }
  }
}

interface KeysResponse extends Pick<HttpResponse, 'status' | 'body'> {
  readonly revision: Revision
}

function responseOf(
  { event, revision }: Outcome,
  { method, noValueOnSuccess }: KeysRequest,
): KeysResponse {
  const { action, prevNode } = event
  const isCreated = action === 'create' || (action === 'set' && prevNode === undefined)
  const shown: V2Event = noValueOnSuccess && method !== 'DELETE' ? { action } : event
  return { status: isCreated ? 201 : 200, revision, body: jsonLine(shown) }
}

const headersAt = (index: number): HttpResponse['headers'] => ({
  'Content-Type': 'application/json',
  'X-Etcd-Index': String(index),
})

const timeoutCodes = new Set([
  'JGD_NO_QUORUM',
  'JGD_NOT_LEADER',
  'JGD_UNREACHABLE',
  'JGD_OUTCOME_UNKNOWN',
])

function v2ErrorOf({ code, message, hint }: JangadaError): V2Error {
  if (timeoutCodes.has(code)) return timeoutError()
  return new V2Error('internal', hint === undefined ? message : `${message}; ${hint}`)
}
