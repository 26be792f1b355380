import t from 'tap'
import { makeTestCluster } from './fixture.ts'

t.test('removing a setting of an unknown profile fails', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.match(await jangada('boot profile set db match-labels=role=db disk=yes'), { code: 0 })
  t.match(await jangada('boot profile unset bd disk'), { code: 2, err: /there is no profile bd/ })
  t.match(await jangada('boot profile unset db disk'), {
    code: 0,
    out: /^db +match-labels=role=db/m,
  })
  t.match(await jangada('boot profile unset db'), { code: 0, out: /Profile db deleted/ })
})

t.test('settings of the default profile can be unset even if it has none', async (t) => {
  const { jangada } = await makeTestCluster(t)
  for (const command of ['boot profile unset default console', 'boot profile unset default'])
    t.match(await jangada(command), { code: 0, out: /The profile default has no settings/ })
  t.match(await jangada('boot profile unset default consol'), { err: /consol/ })
})
