/** A snapshot that is sent to another member over connections that break. */
import { crc32 } from 'node:zlib'
import t from 'tap'
import { concat } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import { index, memberId, noMember, term } from '../../../../src/base/ids.ts'
import { anyCall, callsTo } from '../../../support/calls.ts'
import { SeededRandom } from '../../../support/random.ts'
import type { Session, SnapshotMessage } from '../../../../src/core/raft/types.ts'
import { Store } from '../../../../src/core/store/store.ts'
import type { Member } from '../../../../src/node/replica/member/member.ts'
import {
  sendSnapshot,
  snapshotHandlers,
} from '../../../../src/node/replica/member/snapshot-transfer.ts'
import { nothingReceived, Snapshots } from '../../../../src/node/replica/member/snapshots.ts'
import { walLog } from '../../../../src/node/replica/log/wal-log.ts'
import { Wal } from '../../../../src/node/wal/wal.ts'
import type { CallStream } from '../../../../src/node/wire/call-stream.ts'
import type { Call } from '../../../../src/node/wire/calls.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { logTo } from '../../../sim/ports/logs-and-metrics.ts'
import { identity, newDisk, options, snapshotAt } from '../../wal/fixture.ts'

const pieceBytes = 1000
const pieces: Uint8Array[] = Array.from({ length: 6 }, (_, at) =>
  new Uint8Array(pieceBytes).fill(at + 1),
)
const otherPieces: Uint8Array[] = pieces.map((piece) => piece.map((byte) => byte + 100))
const message: SnapshotMessage = {
  kind: 'snapshot',
  from: memberId(1),
  to: identity.memberId,
  term: term(3),
  session: 1 as Session,
  snapshot: snapshotAt(40, 2),
}

const { kind: _kind, ...messageFields } = message
const peer = {
  keyHash: '',
  machineId: '',
  clusterId: '',
  roleCeiling: 'worker',
  remoteAddress: '',
} as const

/**
 * The call at which a connection breaks, and whether that call still arrives. Call 1 begins a transfer, calls 2 to 7
 * send the six pieces, and call 8 ends the transfer.
 */
interface Break {
  readonly call: number
  readonly arrives: boolean
}

/** The parts of a store that `Snapshots` reads. */
const storeAt = (applied: number): Store =>
  Object.defineProperty(new Store(), 'appliedIndex', { value: index(applied) })

/** Each new connection takes the next entry of `breaks` and breaks at that call. Later connections do not break. */
function dialWithBreaks(
  breaks: readonly Break[],
  respond: (method: string, body: unknown) => Promise<unknown>,
): () => Promise<CallStream> {
  const remainingBreaks = [...breaks]
  return async () => {
    const nextBreak = remainingBreaks.shift()
    let count = 0
    const call = async ({ name: method }: Call, body: unknown): Promise<unknown> => {
      count += 1
      if (nextBreak === undefined || count < nextBreak.call) return respond(method, body)
      if (count === nextBreak.call && nextBreak.arrives) await respond(method, body)
      throw new JangadaError('JGD_OUTCOME_UNKNOWN', 'the connection broke')
    }
    return { call } as unknown as CallStream
  }
}

/** A member that receives snapshots, and connections to it. */
async function createReceiver(applied = () => 0) {
  const disk = newDisk().mount()
  const { wal } = await Wal.create(disk, identity, options())
  const log = walLog(wal)
  const snapshots = new Snapshots(
    { log, logger: logTo(() => undefined) },
    {
      store: () => storeAt(applied()),
      currentReference: () => undefined,
      neededFrom: () => undefined,
      onWritten: () => undefined,
      onFatal: (reason) => t.fail(reason),
    },
  )
  const inbox: unknown[] = []
  const status = { term: term(0), leader: noMember, isRestoring: true, commit: index(0) }
  const member = {
    id: identity.memberId,
    snapshots,
    status: () => status,
    receive: (all: unknown[]) => inbox.push(...all),
  }
  /** Machine ids, indexed by member id. Index 0 is unused. */
  const machinesByMember = ['', 'leader', 'another']
  const handlers = snapshotHandlers(
    () => member as unknown as Member,
    (id) => machinesByMember[id],
  )
  const received: { method: string; body: Record<string, unknown> }[] = []
  const handleCall = async (method: string, body: unknown, from = 'leader'): Promise<unknown> => {
    received.push({ method, body: body as Record<string, unknown> })
    return callsTo(handlers, { ...peer, machineId: from }).call(
      anyCall(method),
      structuredClone(body),
    )
  }
  const files = () => disk.list('wal/snapshots')
  const dial = (breaks: readonly Break[], respond = handleCall) => dialWithBreaks(breaks, respond)
  /** The received pieces, as the member would install them. */
  const readAll = async (): Promise<Uint8Array> => {
    await log.append({ entries: [], snapshot: message.snapshot, mustSync: true })
    const read: Uint8Array[] = []
    for await (const piece of log.readSnapshot(message.snapshot)) read.push(piece)
    return concat(read)
  }
  const arrivedPieces = () => received.filter(({ method }) => method === 'snapshot.piece').length
  return {
    wal,
    status,
    snapshots,
    handleCall,
    dial,
    received,
    arrivedPieces,
    inbox,
    readAll,
    files,
  }
}

async function* piecesOf(list: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* list
}

/**
 * Sends in simulated time. Resolves to the error code, or to `ok`. With `isWanted: false`, the
 * sender does not continue after a break, like a member that no longer leads.
 */
async function send(
  dial: () => Promise<CallStream>,
  { list = pieces, isWanted = true } = {},
): Promise<string> {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const clock = new SimulatedClock(time, random.fork())
  const sending = { message, dial, read: () => piecesOf(list), isWanted: () => isWanted, clock }
  const outcome = sendSnapshot(sending).then(
    () => 'ok',
    (error: unknown) => (error as JangadaError).code,
  )
  return time.runUntilSettled(outcome, 60_000)
}

t.test('after a broken connection, only the missing pieces are sent', async (t) => {
  for (const arrives of [true, false]) {
    const receiver = await createReceiver()
    t.equal(await send(receiver.dial([{ call: 4, arrives }])), 'ok')
    t.equal(
      receiver.arrivedPieces(),
      pieces.length,
      arrives ? 'only a response was lost' : 'a piece was lost',
    )
    t.same(await receiver.readAll(), concat(pieces))
    t.match(receiver.inbox, [{ kind: 'snapshot', from: 1, snapshot: { index: 40 } }])
  }
})

t.test('a snapshot is not sent again if only its last acknowledgement is lost', async (t) => {
  const receiver = await createReceiver()
  const respond = async (method: string, body: unknown): Promise<unknown> => {
    if (receiver.inbox.length > 0) receiver.status.commit = message.snapshot.index
    return receiver.handleCall(method, body)
  }
  t.equal(await send(receiver.dial([{ call: 8, arrives: true }], respond)), 'ok')
  t.same([receiver.arrivedPieces(), receiver.inbox.length], [pieces.length, 1])
  t.same(await receiver.readAll(), concat(pieces))
})

t.test('another leader may continue a transfer with pieces of another size', async (t) => {
  const receiver = await createReceiver()
  const cut = { call: 4, arrives: false }
  t.equal(await send(receiver.dial([cut]), { isWanted: false }), 'JGD_OUTCOME_UNKNOWN')
  const content = concat(pieces)
  const list = [0, 1, 2, 3].map((at) => content.subarray(at * 1700, (at + 1) * 1700))
  t.equal(await send(receiver.dial([]), { list }), 'ok')
  const last = receiver.received.filter(({ method }) => method === 'snapshot.piece').slice(2)
  t.same(
    last.map(({ body }) => body['at']),
    [2000, 3400, 5100],
    'the transfer resumes at the byte where it was interrupted',
  )
  t.same(await receiver.readAll(), content)
})

t.test('pieces of a different snapshot with the same index and term are discarded', async (t) => {
  const receiver = await createReceiver()
  const cut = { call: 4, arrives: false }
  await send(receiver.dial([cut]), { list: otherPieces, isWanted: false })
  t.equal(await send(receiver.dial([])), 'ok')
  t.same(await receiver.readAll(), concat(pieces))
  const shorter = await createReceiver()
  await send(shorter.dial([{ call: 6, arrives: true }]), { isWanted: false })
  t.equal(await send(shorter.dial([]), { list: pieces.slice(0, 2) }), 'ok')
  t.same(
    await shorter.readAll(),
    concat(pieces.slice(0, 2)),
    'the pieces of a longer snapshot are discarded too',
  )
})

t.test('a late piece from an abandoned connection is refused', async (t) => {
  const receiver = await createReceiver()
  await send(receiver.dial([{ call: 3, arrives: true }]), { isWanted: false })
  const latePiece = { index: 40, at: 1000, piece: pieces[1] }
  await t.rejects(receiver.handleCall('snapshot.piece', latePiece), { code: 'JGD_CONFLICT' })
  t.equal(await send(receiver.dial([])), 'ok')
  t.same(await receiver.readAll(), concat(pieces))
})

t.test('a snapshot with a wrong checksum is refused', async (t) => {
  const receiver = await createReceiver()
  await send(receiver.dial([{ call: 8, arrives: false }]), { isWanted: false })
  // `whole` is the size and checksum of everything that was sent.
  const end = { ...messageFields, whole: { bytes: 6000, crc: 1 } }
  await t.rejects(receiver.handleCall('snapshot.end', end), { code: 'JGD_CONFLICT' })
  t.same(receiver.inbox, [])
})

t.test('a transfer fails after repeated breaks without progress', async (t) => {
  const receiver = await createReceiver()
  const repeatedLosses = Array.from({ length: 20 }, () => ({ call: 1, arrives: false }))
  t.equal(await send(receiver.dial(repeatedLosses)), 'JGD_OUTCOME_UNKNOWN')
  const slowProgress = Array.from({ length: 6 }, () => ({ call: 3, arrives: false }))
  t.equal(await send(receiver.dial(slowProgress)), 'ok', 'one piece per attempt counts as progress')
  t.same(await receiver.readAll(), concat(pieces))

  const forgetful = await createReceiver()
  const startOver = (method: string, body: unknown): Promise<unknown> =>
    forgetful.handleCall(method, { ...(body as object), resume: false })
  const repeatedBreaks = Array.from({ length: 20 }, () => ({ call: 4, arrives: true }))
  t.equal(
    await send(forgetful.dial(repeatedBreaks, startOver)),
    'JGD_OUTCOME_UNKNOWN',
    'resending the same pieces does not count as progress',
  )
  t.equal(forgetful.arrivedPieces(), 3 * 6, 'six attempts, with three pieces each')
})

/**
 * A snapshot at index 0 has no file. A member that tried to receive one would fail to open the file, mistake that
 * for a disk failure, and rename its log directory as unusable.
 */
t.test('an invalid snapshot is refused, and the log stays usable', async (t) => {
  const receiver = await createReceiver()
  const { config } = message.snapshot
  const messageWith = (more: object): object => ({
    ...messageFields,
    snapshot: { ...message.snapshot, ...more },
  })
  for (const invalid of [
    { ...messageFields, from: 0 },
    { ...messageFields, to: 0 },
    { ...messageFields, term: 0 },
    messageWith({ index: 0 }),
    messageWith({ term: 0 }),
    messageWith({ index: 2 ** 60 }),
    messageWith({ term: message.term + 1 }),
    // No Raft configuration can have these members.
    messageWith({ config: { ...config, voters: [] } }),
    messageWith({ config: { ...config, voters: [0, 7] } }),
    messageWith({ config: { ...config, voters: [7, 3] } }),
    messageWith({ config: { ...config, voters: [7, 7] } }),
    messageWith({ config: { ...config, learners: [7] } }),
    messageWith({ config: { ...config, learnersNext: [3] } }),
    messageWith({ config: { ...config, autoLeave: true } }),
  ]) {
    for (const method of ['snapshot.begin', 'snapshot.end']) {
      const response = receiver.handleCall(method, {
        ...invalid,
        resume: false,
        whole: nothingReceived,
      })
      await t.rejects(response, { code: 'JGD_BAD_REQUEST' }, JSON.stringify(invalid))
    }
  }
  await receiver.handleCall('snapshot.begin', { ...messageFields, resume: false })
  for (const piece of ['text', { length: 5 }, [1, 2]]) {
    const response = receiver.handleCall('snapshot.piece', { index: 40, at: 0, piece })
    await t.rejects(response, { code: 'JGD_BAD_REQUEST' })
  }
  t.equal(receiver.wal.failure, undefined)
  t.same(receiver.inbox, [])
  t.equal(await send(receiver.dial([])), 'ok')
  t.same(await receiver.readAll(), concat(pieces))
})

t.test(
  'a machine may send snapshots only under its own member id, and only in a transfer that it began',
  async (t) => {
    const receiver = await createReceiver()
    const piece = { index: 40, at: 0, piece: pieces[0] }
    await t.rejects(
      receiver.handleCall('snapshot.begin', { ...messageFields, resume: false }, 'another'),
      {
        code: 'JGD_FORBIDDEN',
      },
    )
    t.same(await receiver.files(), [], 'no transfer has begun')
    await receiver.handleCall('snapshot.begin', { ...messageFields, resume: false })
    await t.rejects(
      receiver.handleCall('snapshot.begin', { ...messageFields, resume: false }, 'another'),
      {
        code: 'JGD_FORBIDDEN',
      },
    )
    await t.rejects(receiver.handleCall('snapshot.piece', piece, 'another'), {
      code: 'JGD_CONFLICT',
    })
    await receiver.handleCall('snapshot.piece', piece)
    const whole = { bytes: pieceBytes, crc: crc32(pieces[0]!) }
    const end = { ...messageFields, whole }
    await t.rejects(receiver.handleCall('snapshot.end', end, 'another'), { code: 'JGD_FORBIDDEN' })
    const endFromOtherMember = { ...end, from: 2 }
    await t.rejects(receiver.handleCall('snapshot.end', endFromOtherMember, 'another'), {
      code: 'JGD_CONFLICT',
    })
    t.same(receiver.inbox, [])
    await receiver.handleCall('snapshot.end', end)
    t.match(
      receiver.inbox,
      [{ kind: 'snapshot', from: 1, term: 3 }],
      'the legitimate transfer is not affected',
    )

    const otherReceiver = await createReceiver()
    const fromUnknown = { ...messageFields, from: 9 }
    await otherReceiver.handleCall('snapshot.begin', { ...fromUnknown, resume: false }, 'new')
    await otherReceiver.handleCall('snapshot.piece', piece, 'new')
    await otherReceiver.handleCall('snapshot.end', { ...fromUnknown, whole }, 'new')
    t.match(
      otherReceiver.inbox,
      [{ from: 9 }],
      'a snapshot from an unknown member is accepted, because only the snapshot may tell the receiver of that member',
    )
  },
)

t.test('the term and the snapshot metadata must not change during a transfer', async (t) => {
  const receiver = await createReceiver()
  await receiver.handleCall('snapshot.begin', { ...messageFields, resume: false })
  await receiver.handleCall('snapshot.piece', { index: 40, at: 0, piece: pieces[0] })
  const { snapshot } = message
  const config = { ...snapshot.config, voters: [memberId(6), memberId(7)] }
  for (const other of [
    { ...messageFields, term: 2 ** 50 },
    { ...messageFields, term: 2 },
    { ...messageFields, snapshot: { ...snapshot, index: 41 } },
    { ...messageFields, snapshot: { ...snapshot, term: 1 } },
    { ...messageFields, snapshot: { ...snapshot, config } },
  ]) {
    await t.rejects(receiver.handleCall('snapshot.end', { ...other, whole: nothingReceived }), {
      code: 'JGD_CONFLICT',
    })
  }
  t.same(receiver.inbox, [])
  t.equal(receiver.wal.failure, undefined)

  // In the response, `taken` is the part that the receiver already has.
  const changed = { ...messageFields, snapshot: { ...snapshot, config }, resume: true }
  t.match(
    await receiver.handleCall('snapshot.begin', changed),
    { taken: { bytes: 0 } },
    'a transfer is not resumed with a different membership',
  )
  t.equal(await send(receiver.dial([])), 'ok')
  t.match(receiver.inbox, [{ term: 3, snapshot }])
})

t.test('a snapshot that Raft does not accept is not kept', async (t) => {
  const receiver = await createReceiver()
  receiver.status.isRestoring = false
  t.equal(await send(receiver.dial([])), 'ok')
  t.equal(receiver.inbox.length, 1)
  t.same(await receiver.files(), [], 'the member had caught up from its log meanwhile')
})

t.test('in one term, snapshots of a second leader are refused', async (t) => {
  const receiver = await createReceiver()
  receiver.status.term = message.term
  for (const leader of [identity.memberId, memberId(2)]) {
    receiver.status.leader = leader
    await t.rejects(receiver.handleCall('snapshot.begin', { ...messageFields, resume: false }), {
      code: 'JGD_CONFLICT',
    })
    await t.rejects(
      receiver.handleCall('snapshot.end', { ...messageFields, whole: nothingReceived }),
      { code: 'JGD_CONFLICT' },
    )
  }
  receiver.status.leader = message.from
  t.equal(await send(receiver.dial([])), 'ok')
  receiver.status.term = term(2)
  receiver.status.leader = memberId(2)
  t.equal(
    await send(receiver.dial([])),
    'ok',
    'a snapshot from the leader of a later term is accepted',
  )
})

const waitBriefly = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 20))

t.test('a partial snapshot is dropped once the log has caught up with it', async (t) => {
  let applied = 0
  const receiver = await createReceiver(() => applied)
  await send(receiver.dial([{ call: 4, arrives: true }]), { isWanted: false })
  const countPartFiles = async (): Promise<number> =>
    (await receiver.files()).filter((name) => name.endsWith('.part')).length
  t.equal(await countPartFiles(), 1)
  applied = 39
  receiver.snapshots.writeIfDue(0)
  await waitBriefly()
  t.equal(await countPartFiles(), 1, 'the partial snapshot is kept while it is ahead of the log')
  applied = 40
  receiver.snapshots.writeIfDue(0)
  await waitBriefly()
  t.equal(await countPartFiles(), 0)
  t.equal(await send(receiver.dial([])), 'ok', 'a later snapshot is accepted')
})

t.test('a member that stops leaves no partial snapshot behind', async (t) => {
  const receiver = await createReceiver()
  await send(receiver.dial([{ call: 4, arrives: true }]), { isWanted: false })
  await receiver.snapshots.stop()
  t.same(
    (await receiver.files()).filter((name) => name.endsWith('.part')),
    [],
  )
})
