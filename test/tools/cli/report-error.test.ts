import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { makeTestCluster } from './fixture.ts'

t.test('the faults of a cloud-config are printed without escaped line breaks', async (t) => {
  const { files, jangada } = await makeTestCluster(t)
  files.set('site.yaml', '#cloud-config\npackages: [htop]\nruncmds: [ls]\n')
  const { err } = await jangada('boot profile set default --cloud-config site.yaml')
  t.match(err, /^jangada: the cloud-config is not valid: line 2: packages .*; line 3: runcmds /)
})

t.test('only the output of a failed program keeps its line breaks', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const printed = async (code: JangadaError['code']): Promise<string> => {
    const error = new JangadaError(code, 'it failed:\nfirst\nnext: \u001b[2J', { hint: 'retry' })
    return (await jangada('cluster snapshot verify file', { offline: () => Promise.reject(error) }))
      .err
  }
  t.equal(
    await printed('JGD_COMMAND_FAILED'),
    `jangada: it failed: (JGD_COMMAND_FAILED)\n  | first\n  | next: \\u001b[2J\nnext: retry\n`,
  )
  t.match(await printed('JGD_NOT_FOUND'), String.raw`it failed:\u000afirst\u000a`)
})
