/**
 * A unit file never gets more permissions than its submitter had, even if an administrator creates instances or jobs
 * from the file.
 */
import t from 'tap'
import { units } from '../../../../src/core/records/keyspace.ts'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'
import { requireInstanceAllowed } from '../../../../src/node/workloads/jobs/instance-units.ts'
import { readRecord } from '../../../../src/node/cluster-state/record-access.ts'
import { type TestResponse, unitFile } from '../fixture.ts'
import { makeJobsNode, recordOf, newTokenOptions } from '../jobs/fixture.ts'
import { rollOut } from '../rollouts.ts'

/** Only instance 7 is privileged: it would publish port 7381, the port of the API. */
const file = unitFile('-p %i381:80 busybox')
const template = '/v1/units/web@.service'
const refusal = /the submitter of .* may not submit privileged units/
const messageOf = ({ value }: TestResponse): string => value.error?.message ?? 'accepted'

async function withTemplate(permissions: object = {}, text = file) {
  const node = await makeJobsNode()
  await node.ask('PATCH', '/v1/settings', { settings: { 'host-units': 'on' } })
  const token = await newTokenOptions(node, { scope: 'deploy', ...permissions })
  t.equal(messageOf(await node.ask('PUT', template, { file: text }, token)), 'accepted')
  const start = async (instance: string, body: object = {}): Promise<string> =>
    messageOf(await node.ask('PUT', `/v1/units/web@${instance}.service`, body))
  return { node, token, start }
}

t.test("an administrator's instance stays within the permissions of the submitter", async (t) => {
  const { node, start } = await withTemplate()
  t.equal(await start('1'), 'accepted')
  t.match(await start('7'), refusal)
  t.match(
    await start('7', { file }),
    refusal,
    'it is also refused if the request repeats the file of the template, as fleetctl does',
  )
  const plan = await node.ask('POST', '/v1/plan', { units: [{ name: 'web@7.service' }] })
  t.match(plan.value.rows, [{ change: 'refused', reason: refusal }])
  await node.ask('DELETE', template)
  await node.ask('PUT', template, { file })
  t.equal(await start('7'), 'accepted', 'the administrator has submitted the file')
})

t.test("an instance cannot mount another team's volume, or run on the host", async (t) => {
  const permissions = { privileged: true, units: ['web@*', 'instance'] }
  const { node, start } = await withTemplate(permissions, unitFile('-v %i:/data busybox'))
  t.match(await start('payroll'), /the submitter of web@.service .*payroll/)
  t.equal(await start('instance'), 'accepted')
  const { value } = (await readRecord(node.store, units, 'web@instance.service'))!
  t.notOk(value.mayRunOnHost)
})

t.test('the submitter is still checked if the template is replaced during a request', async (t) => {
  const { node, token, start } = await withTemplate()
  const range = node.store.range.bind(node.store)
  node.store.range = async (request, consistency) => {
    const result = await range(request, consistency)
    if (request.key !== units.key('web@.service')) return result
    node.store.range = range
    await node.ask('PUT', template, { file: unitFile(), replace: true }, token)
    return result
  }
  t.match(await start('7'), refusal)
})

t.test(
  'a service stays within the permissions of its submitter, even after a rollback',
  async (t) => {
    const { node, token } = await withTemplate()
    const deploy = async (basedOn: number, text: string, replicas: number, sender = {}) => {
      const body = {
        services: [{ name: 'web', file: text, replicas, ports: [] }],
        start: [],
        basedOn,
      }
      return messageOf(await node.ask('PUT', '/v1/projects/shop', body, sender))
    }
    t.equal(await deploy(0, file, 1, token), 'accepted')
    t.equal(await deploy(1, file, 2), 'accepted')
    t.match(await deploy(2, file, 7), refusal)
    const own = unitFile('-v /srv:/data busybox')
    t.equal(await deploy(2, own, 7), 'accepted')
    t.match(await deploy(3, file, 7), refusal)
    t.equal(await deploy(3, own, 6, token), 'accepted')
    t.equal(await deploy(4, own, 7), 'accepted', "the file is still the administrator's")
  },
)

t.test(
  "a job or schedule created from a unit has the permissions of that unit's submitter",
  async (t) => {
    const { node, start } = await withTemplate()
    const jobOf = (fromUnit = 'web@.service') =>
      ({ file, fromUnit, table: { kind: 'range', first: 1, last: 9 } }) as const
    const ask = async (path: string, body: object) => messageOf(await node.ask('PUT', path, body))
    t.equal(await ask('/v1/jobs/load', jobOf()), 'accepted')
    t.same((await recordOf(node, 'load'))?.permissions, { isPrivileged: false })
    const changed = { ...jobOf(), file: unitFile() }
    t.match(await ask('/v1/schedules/daily', { cron: '0 3 * * *', job: changed }), /has changed/)
    await start('1')
    t.match(await ask('/v1/jobs/other', jobOf('web@1.service')), /is an instance/)
  },
)

t.test('each job row stays within the limits of both the caller and the submitter', async (t) => {
  const text = unitFile('-v web-%i:/data busybox')
  const { node } = await withTemplate({ units: ['web@*', 'web-1', 'web-i*'] }, text)
  const sender = await newTokenOptions(node, { scope: 'deploy', units: ['web*'] })
  const job = { file: text, fromUnit: 'web@.service', table: { kind: 'range', first: 1, last: 2 } }
  t.equal(messageOf(await node.ask('PUT', '/v1/jobs/web', job, sender)), 'accepted')
  const { permissions } = (await recordOf(node, 'web'))!
  const check = (row: number): void => {
    const parsed = parseContainerUnit(`web@${row}.service`, text)
    if (parsed.ok) requireInstanceAllowed(permissions, parsed)
  }
  t.doesNotThrow(() => check(1))
  t.throws(() => check(2), { message: /the submitter of .*the volume web-2/ })
})

async function withProject() {
  const { node, token } = await withTemplate()
  let basedOn = 0
  const deploy = async (given: object[], sender = {}): Promise<string> => {
    const services = given.map((each) => ({ name: 'web', replicas: 1, ports: [], ...each }))
    const response = await node.ask(
      'PUT',
      '/v1/projects/shop',
      { services, start: [], basedOn },
      sender,
    )
    basedOn = response.value.number ?? basedOn
    await rollOut(node)
    return messageOf(response)
  }
  return { node, token, deploy }
}

t.test('the unit of a global service keeps its submitter after a rollback', async (t) => {
  const { node, token, deploy } = await withProject()
  const global = (image: string) => [
    { replicas: 'global', file: unitFile(image, '[X-Fleet]\nGlobal=true\n') },
  ]
  t.equal(await deploy(global('busybox'), token), 'accepted')
  await deploy(global('alpine'))
  t.equal(await deploy(global('busybox')), 'accepted')
  t.has((await readRecord(node.store, units, 'shop-web.service'))?.value.submitter, {
    isPrivileged: false,
  })
})

t.test("an unprivileged caller cannot take over an administrator's file", async (t) => {
  const { token, deploy } = await withProject()
  const commented = { file: `# A comment\n${file}` }
  const copy = { ...commented, name: 'copy', replicas: 0 }
  await deploy([{ file }])
  t.equal(await deploy([commented], token), 'accepted')
  t.equal(await deploy([commented, copy], token), 'accepted')
  t.equal(await deploy([{ ...commented, replicas: 7 }, copy]), 'accepted')
  t.match(await deploy([commented, { ...copy, replicas: 7 }]), refusal)
})
