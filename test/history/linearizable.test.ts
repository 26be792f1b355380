/**
 * Tests the linearizability checker with small examples, against a brute-force checker, and with long
 * histories.
 */
import t from 'tap'
import { SeededRandom } from '../support/random.ts'
import { fc } from '../support/fast-check.ts'
import { randomLinearizableHistory, withStaleRead, isLinearizableByBruteForce } from './examples.ts'
import { checkHistory } from './linearizable.ts'
import { formatOperation, type Operation, parseHistory, formatHistory } from './operation.ts'

type Text = string | null
let client = 0
const operationOf = (
  op: Operation['op'],
  [value, expected]: readonly [Text, Text],
  ok: boolean | null,
  [start, end]: readonly [number, number | null],
): Operation => {
  client += 1
  return { client, op, key: 'k', value, expected, ok, start, end }
}
const put = (value: Text, start: number, end: number): Operation =>
  operationOf('put', [value, null], true, [start, end])
const get = (value: Text, start: number, end: number): Operation =>
  operationOf('get', [value, null], true, [start, end])
const cas = (expected: Text, value: Text, ok: boolean, at: readonly [number, number]): Operation =>
  operationOf('cas', [value, expected], ok, at)
/**
 * `unknownPut` and `unknownCas` are writes whose response was lost, so the client does not know whether the write
 * happened.
 */
const unknownPut = (value: Text, start: number): Operation =>
  operationOf('put', [value, null], null, [start, null])
const unknownCas = (expected: Text, value: Text, start: number): Operation =>
  operationOf('cas', [value, expected], null, [start, null])

const examples: readonly (readonly [string, boolean, readonly Operation[]])[] = [
  ['the key never existed', true, [get(null, 0, 1), get(null, 2, 3)]],
  ['a write is read', true, [put('a', 0, 1), get('a', 2, 3)]],
  ['a write is not read', false, [put('a', 0, 1), get(null, 2, 3)]],
  [
    'a read during a write may return the old or the new value',
    true,
    [put('a', 0, 9), get(null, 1, 2), get('a', 3, 4)],
  ],
  ['a later read returns an older value', false, [put('a', 0, 9), get('a', 1, 2), get(null, 3, 4)]],
  ['a read returns a value that was never written', false, [put('a', 0, 1), get('b', 2, 3)]],
  ['a read returns an overwritten value', false, [put('a', 0, 1), put('b', 2, 3), get('a', 4, 5)]],
  [
    'reads see two writes in different orders',
    false,
    [put('a', 0, 9), put('b', 0, 9), get('a', 1, 2), get('b', 3, 4), get('a', 5, 6)],
  ],
  [
    'a swap of the current value succeeds',
    true,
    [put('a', 0, 1), cas('a', 'b', true, [2, 3]), get('b', 4, 5)],
  ],
  [
    'a swap with the wrong expected value succeeds',
    false,
    [put('a', 0, 1), cas('x', 'b', true, [2, 3])],
  ],
  [
    'a swap with the wrong expected value is refused',
    true,
    [put('a', 0, 1), cas(null, 'b', false, [2, 3])],
  ],
  ['a swap of the current value is refused', false, [put('a', 0, 1), cas('a', 'b', false, [2, 3])]],
  [
    'two swaps of the same value succeed',
    false,
    [put('a', 0, 1), cas('a', 'b', true, [2, 9]), cas('a', 'c', true, [2, 9])],
  ],
  [
    'a write with an unknown outcome never happens',
    true,
    [unknownPut('a', 0), get(null, 1, 2), get(null, 3, 4)],
  ],
  [
    'a write with an unknown outcome happens later',
    true,
    [unknownPut('a', 0), get(null, 1, 2), get('a', 8, 9)],
  ],
  [
    'a write with an unknown outcome happens twice',
    false,
    [unknownPut('a', 0), get('a', 1, 2), put('b', 3, 4), get('a', 5, 6)],
  ],
  ['a write happens before its request', false, [get('a', 0, 1), unknownPut('a', 2)]],
  [
    'a write with an unknown outcome explains a refused swap',
    true,
    [put('a', 0, 1), unknownPut('b', 2), cas('a', 'c', false, [3, 4])],
  ],
  [
    'one write with an unknown outcome does not explain two refused swaps',
    false,
    [
      put('a', 0, 1),
      unknownPut('b', 2),
      cas('a', 'c', false, [3, 4]),
      put('a', 5, 6),
      cas('a', 'd', false, [7, 8]),
    ],
  ],
  [
    'a swap with an unknown outcome happens',
    true,
    [put('a', 0, 1), unknownCas('a', 'b', 2), get('a', 3, 4), get('b', 5, 6)],
  ],
  [
    'a swap with an unknown outcome happens despite a wrong expected value',
    false,
    [put('a', 0, 1), unknownCas('x', 'b', 2), get('b', 5, 6)],
  ],
]

t.test('small examples are classified correctly', (t) => {
  for (const [name, isLinearizable, operations] of examples) {
    t.equal(checkHistory(operations).kind, isLinearizable ? 'linearizable' : 'broken', name)
    t.equal(
      isLinearizableByBruteForce(operations),
      isLinearizable,
      `${name}, with the brute-force checker`,
    )
  }
  t.end()
})

t.test('the verdict names the wrong operation and the possible values', (t) => {
  const staleRead = get('a', 4, 5)
  const verdict = checkHistory([put('a', 0, 1), put('b', 2, 3), get('b', 4, 6), staleRead])
  t.same(verdict, { kind: 'broken', operation: staleRead, possibleValues: ['b'] })
  t.end()
})

const anyValue = fc.constantFrom(null, 'a', 'b', 'c')
const anyOperation = fc
  .record({
    op: fc.constantFrom<Operation['op']>('get', 'put', 'cas'),
    value: anyValue,
    expected: anyValue,
    ok: fc.constantFrom(true, true, true, false, null),
    start: fc.integer({ min: 0, max: 12 }),
    duration: fc.integer({ min: 0, max: 6 }),
  })
  .map(({ op, value, expected, ok, start, duration }) => {
    const expectedByCas = op === 'cas' ? expected : null
    return operationOf(op, [value, expectedByCas], ok, [
      start,
      ok === null ? null : start + duration,
    ])
  })

t.test('random short histories get the same verdict from both checkers', async (t) => {
  let broken = 0
  const property = fc.property(fc.array(anyOperation, { maxLength: 7 }), (operations) => {
    const isLinearizable = isLinearizableByBruteForce(operations)
    if (!isLinearizable) broken += 1
    return (checkHistory(operations).kind === 'linearizable') === isLinearizable
  })
  const numRuns = 4000
  await fc.assert(property, { numRuns })
  t.ok(broken > numRuns / 20 && broken < numRuns, 'both linearizable and broken histories occurred')
})

t.test('long histories are linearizable until one read is changed', (t) => {
  for (let seed = 1; seed <= 10; seed += 1) {
    const history = randomLinearizableHistory(new SeededRandom(seed), {
      operations: 600,
      clients: 16,
    })
    t.ok(history.filter(({ ok }) => ok === null).length > 5, 'some outcomes are unknown')
    t.equal(checkHistory(history).kind, 'linearizable')
    const reads = history.filter(({ op }) => op === 'get')
    const read = new SeededRandom(seed).pick(reads)
    const withUnwrittenValue = history.map((each) =>
      each === read ? { ...each, value: 'never' } : each,
    )
    t.match(checkHistory(withUnwrittenValue), { kind: 'broken', operation: { value: 'never' } })
    const { altered, line } = withStaleRead(history)
    t.match(checkHistory(altered), { kind: 'broken' }, `line ${line} returns an overwritten value`)
  }
  t.end()
})

t.test(
  'the checker stays fast with many unknown outcomes, and is undecided at its state limit',
  (t) => {
    const unknown = Array.from({ length: 40 }, (_, at) => unknownPut(`unknown${at}`, at))
    const reads = unknown
      .slice(0, 20)
      .map(({ value }, at) => get(value, 100 + 2 * at, 101 + 2 * at))
    t.equal(checkHistory([...unknown, ...reads]).kind, 'linearizable')
    t.equal(checkHistory([...unknown, ...reads, get('never', 900, 901)]).kind, 'broken')
    const overlapping = [put('a', 0, 9), put('b', 0, 9), get('a', 0, 9), get('b', 0, 9)]
    const statesPerKeyMax = 2
    const verdict = checkHistory(overlapping, statesPerKeyMax)
    t.same(verdict, { kind: 'undecided', key: 'k' })
    t.end()
  },
)

t.test('the error for an invalid file has the line number', (t) => {
  const history = [put('a', 0, 1), unknownPut('b', 2), get(null, 3, 4)]
  t.same(parseHistory(formatHistory(history)), history)
  t.equal(
    formatOperation({
      client: 1,
      op: 'put',
      key: 'k',
      value: 'v',
      expected: null,
      ok: null,
      start: 5,
      end: null,
    }),
    '{"client":1,"op":"put","key":"k","value":"v","expected":null,"ok":null,"start":5,"end":null}',
  )
  const fileWithSecondLine = (line: string) => `${formatOperation(get(null, 0, 1))}\n${line}\n`
  t.throws(() => parseHistory(''), { code: 'JGD_USAGE', message: /no operation/ })
  t.throws(() => parseHistory(fileWithSecondLine('{')), { message: /line 2 is not JSON/ })
  t.throws(() => parseHistory(fileWithSecondLine('7')), { message: /line 2 is not an object/ })
  const validRead = { ...get('a', 5, 6), client: 9 }
  const broken: readonly (readonly [object, RegExp])[] = [
    [{ op: 'del' }, /line 2: op is/],
    [{ client: 'x' }, /line 2: client/],
    [{ key: 1 }, /line 2: key/],
    [{ value: 1 }, /line 2: value/],
    [{ expected: 1 }, /line 2: expected/],
    [{ ok: 1 }, /line 2: ok/],
    [{ start: 2 ** 53 }, /line 2: start/],
    [{ end: 4 }, /line 2: end/],
    [{ end: null }, /line 2: end/],
  ]
  for (const [change, message] of broken) {
    t.throws(() => parseHistory(fileWithSecondLine(JSON.stringify({ ...validRead, ...change }))), {
      message,
    })
  }
  const overlappingReads = [validRead, { ...get('a', 5, 7), client: 9 }]
  t.throws(() => parseHistory(formatHistory(overlappingReads)), { message: /client 9 begins/ })
  t.end()
})
