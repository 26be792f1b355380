import t from 'tap'
import { startWithOneVoter } from '../../sim/helpers/cluster-helpers.ts'
import { request, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'

t.test('the views and requests of a node decode each version of a record once', async (t) => {
  const cluster = await startWithOneVoter(1)
  const { parse } = JSON
  const decoded: string[] = []
  t.teardown(() => void Object.assign(JSON, { parse }))
  JSON.parse = (text, reviver) => {
    if (/^\{"v":1,.*"(name|unit)":"web@\d/.test(text)) decoded.push(text)
    return parse(text, reviver) as unknown
  }
  for (let at = 1; at <= 10; at += 1) await startUnit(cluster, `web@${at}.service`, unitFile(''))
  await cluster.runFor(5000)
  await request(cluster, 'GET', '/v1/units')
  t.ok(decoded.length >= 30, 'each unit has a record, a placement and a state')
  t.equal(decoded.length, new Set(decoded).size)
})
