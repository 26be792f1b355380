/** An explicit token is never ignored, even on the local socket, where root needs none. */
import t from 'tap'
import { makeTestCluster } from './fixture.ts'

t.test('on the socket, a command with a token has only the permissions of the token', async (t) => {
  const { jangada, files } = await makeTestCluster(t)
  files.set('read', (await jangada('token add --scope read')).out)
  t.match(await jangada('machines --token-file read'), { code: 0, out: /n1/ })
  t.match(await jangada('machine label n1 a=b --token-file read'), {
    code: 1,
    err: /needs "deploy" \(JGD_FORBIDDEN\)\nnext: root on a machine that may vote needs no token/,
  })
  t.match(await jangada('machine label n1 a=b'), { code: 0 })
})

t.test('on the socket, anything but a complete API token is an error', async (t) => {
  const { jangada, files } = await makeTestCluster(t)
  files.set('join', (await jangada('token add')).out)
  files.set('cut-off', (await jangada('token add --scope read')).out.slice(0, -9))
  files.set('empty', '')
  for (const file of ['join', 'cut-off', 'empty']) {
    t.match(
      await jangada(`machine label n1 a=b --token-file ${file}`),
      { code: 2, out: '', err: /not a complete API token.*\nnext: root .* needs no token/ },
      file,
    )
  }
  t.notMatch((await jangada('machines --full')).out, 'a=b')
})
