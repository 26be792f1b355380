import t from 'tap'
import { parseUrlMetric } from '../../../src/core/autoscale/url-metric.ts'

const parse = (body: string, field?: string): number | string => {
  const found = parseUrlMetric(body, field)
  return found.kind === 'number' ? found.value : found.reason
}

t.test('the number is the whole body, or a field of JSON', async (t) => {
  t.equal(parse(' 12.5\n'), 12.5)
  t.equal(parse('1e+06'), 1_000_000)
  t.equal(parse('{"queue":{"length":0}}', 'queue.length'), 0)
  const prometheus = '{"data":{"result":[{"metric":{},"value":[1700000000,"42"]}]}}'
  t.equal(parse(prometheus, 'data.result.0.value.1'), 42)
})

t.test('a response without a valid number means missing data, never 0', async (t) => {
  for (const body of ['', '\n', '-1', 'NaN', '0x10', '1e999', '12 jobs', '<html>']) {
    t.equal(parse(body), 'the response is not a number from 0 to 2^53', JSON.stringify(body))
  }
  for (const value of ['null', 'false', '""', '[]', '-1']) {
    t.equal(parse(`{"a":${value}}`, 'a'), 'the field is not a number from 0 to 2^53', value)
  }
  t.equal(parse('{"result":[]}', 'result.0.value'), 'the response lacks the field')
  t.equal(parse('{}', 'constructor.length'), 'the response lacks the field')
  t.equal(parse('secret', 'a'), 'the response is not JSON')
})
