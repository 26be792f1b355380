import t from 'tap'
import type { TokenRecord } from '../../../../src/core/records/schemas/trust.ts'
import { type TestResponse, unitFile } from '../fixture.ts'
import { makeJobsNode, newTokenOptions } from './fixture.ts'

const body = { cron: '0 3 * * *', job: { file: unitFile() } }
const messageOf = ({ value }: TestResponse): string => value?.error?.message

t.test('a schedule that could not work is refused', async (t) => {
  const { ask } = await makeJobsNode()
  const put = (changes: object, name = 'backup') =>
    ask('PUT', `/v1/schedules/${name}`, { ...body, ...changes })
  t.match(messageOf(await put({ cron: '0 0 30 2 *' })), 'no date matches it')
  t.match(messageOf(await put({ timeZone: 'Lisbon' })), 'is not a time zone')
  t.match(messageOf(await put({ job: { file: '[Service]\n' } })), 'backup.service')
  t.match(messageOf(await put({}, 'x'.repeat(101))), 'is not a name for a schedule')
  t.same((await ask('GET', '/v1/schedules')).value.schedules, [])

  for (let count = 0; count < 10; count += 1) await put({ keep: 98 }, `large-${count}`)
  t.match(messageOf(await put({})), 'all schedules together may keep 1000 jobs')
  t.match(messageOf(await put({}, 'large-0')), 'exists already')
  t.equal((await put({ replace: true }, 'large-0')).status, 200)
})

t.test('a token has the same permissions over a schedule as over its jobs', async (t) => {
  const node = await makeJobsNode()
  const { ask } = node
  const deployer = (limits: Partial<TokenRecord> = {}) =>
    newTokenOptions(node, { scope: 'deploy', ...limits })
  const team = await deployer({ units: ['team-*'] })
  await ask('PUT', '/v1/schedules/backup', body)
  t.equal((await ask('PUT', '/v1/schedules/team', body, team)).status, 200)
  t.same(
    (await ask('GET', '/v1/schedules', undefined, team)).value.schedules.map(
      ({ name }: { name: string }) => name,
    ),
    ['team'],
  )
  t.equal((await ask('DELETE', '/v1/schedules/backup', undefined, team)).status, 403)
  const privileged = { ...body, job: { file: unitFile('--privileged busybox') } }
  t.equal((await ask('PUT', '/v1/schedules/team-root', privileged, team)).status, 403)

  const someMachines = await deployer({ machines: { zone: ['a'] } })
  t.equal((await ask('POST', '/v1/schedules/backup/pause', undefined, someMachines)).status, 403)
  const unprivileged = await deployer()
  t.equal((await ask('POST', '/v1/schedules/backup/pause', undefined, unprivileged)).status, 200)
  t.match(await ask('POST', '/v1/schedules/backup/resume', undefined, unprivileged), {
    status: 403,
    text: 'the schedule backup runs with the permissions of a privileged user',
  })
  const nextName = '/v1/jobs/team-20270602T030000Z'
  t.match(
    messageOf(await ask('PUT', nextName, body.job, team)),
    'reserved for the jobs of schedules',
  )
})
