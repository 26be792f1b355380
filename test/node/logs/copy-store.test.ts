import { deflateRawSync } from 'node:zlib'
import t from 'tap'
import { CopyStore, decodeCopy, encodeCopy } from '../../../src/node/logs/copy-store.ts'
import { copiedLinesMax, copyBytesMax } from '../../../src/node/logs/messages.ts'
import { linesOf } from '../../support/fixed-logs.ts'

/** The last log lines from one run of a unit. With overhead, this copy uses 1,000 bytes of `CopyStore`'s limit. */
const copy = (unit: string, run = 'c', lastUs = 1) => ({
  unit,
  run,
  lastUs,
  bytes: new Uint8Array(400),
})

const has = (store: CopyStore, machine: string, unit: string): boolean =>
  store.list([unit]).some((entry) => entry.machine === machine)

t.test('after a placement ends, only final lines of a known run are accepted', async (t) => {
  const store = new CopyStore()
  store.put('n1', { ...copy('web'), generation: 7 })
  t.notOk(store.putAfterPlacement('n1', copy('web', 'invented'), 0))
  t.ok(store.putAfterPlacement('n1', { ...copy('web', 'c', 2), generation: 99 }, 0))
  t.notOk(store.putAfterPlacement('n1', copy('web', 'c', 3), 600_000))
  t.same(store.list(['web']), [{ machine: 'n1', unit: 'web', run: 'c', lastUs: 2, generation: 7 }])
})

t.test('the copies of the last two runs are kept for each unit and machine', async (t) => {
  const store = new CopyStore()
  for (const run of ['first', 'second', 'first', 'third']) store.put('n1', copy('web', run))
  store.put('n2', copy('web'))
  store.put('n2', copy('web', 'c', 0))
  t.same(store.list(['web', 'db']), [
    { machine: 'n1', unit: 'web', run: 'second', lastUs: 1 },
    { machine: 'n1', unit: 'web', run: 'third', lastUs: 1 },
    { machine: 'n2', unit: 'web', run: 'c', lastUs: 1 },
  ])
  t.equal(store.bytes, 3000)
  t.throws(() => store.read({ machine: 'n1', unit: 'web', run: 'first' }), {
    code: 'JGD_NOT_FOUND',
  })
})

t.test('a machine that sends too much evicts only its own copies', async (t) => {
  const store = new CopyStore({ totalBytes: 8000, bytesPerMachine: 5000 })
  store.put('quiet', copy('db'))
  for (const machine of ['loud', 'louder']) {
    for (let at = 0; at < 100; at += 1) store.put(machine, copy(`web${at}`))
    t.ok(has(store, machine, 'web99'))
    t.notOk(has(store, machine, 'web94'))
  }
  t.ok(has(store, 'quiet', 'db'))
  t.equal(store.bytes, 8000)
})

t.test('the longest lines fit into a copy, and invalid copies are refused', async (t) => {
  const worst = linesOf(Array.from({ length: copiedLinesMax }, () => '\u0001'.repeat(300_000)))
  t.equal(decodeCopy(encodeCopy(worst))[99]?.text, `${'\u0001'.repeat(1999)}…`)
  const bomb = deflateRawSync(`[${' '.repeat(copyBytesMax)}]`)
  for (const bytes of [bomb, deflateRawSync('[{"text":1}]'), new Uint8Array(9), undefined]) {
    t.throws(() => decodeCopy(bytes), { code: 'JGD_BAD_REQUEST' })
  }
})
