import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { engineConfiguresLogging } from '../../../src/platform/engine/container-output.ts'

t.test('container output is limited in size unless dockerd configures logging', async (t) => {
  const configuresLogging = (words: readonly string[], settings = '{}'): Promise<boolean> => {
    const root = t.testdir({ run: { 'docker.pid': '42\n' }, proc: { 42: {} }, etc: { docker: {} } })
    writeFileSync(path.join(root, 'proc/42/cmdline'), ['dockerd', ...words, ''].join('\0'))
    writeFileSync(path.join(root, 'etc/docker/daemon.json'), settings)
    mkdirSync(path.join(root, 'opt'))
    writeFileSync(path.join(root, 'opt/d.json'), '{"log-driver":"journald"}')
    return engineConfiguresLogging(root)
  }
  t.equal(await configuresLogging([]), false)
  t.equal(await configuresLogging(['--log-driver=journald']), true)
  t.equal(await configuresLogging(['--log-opt', 'max-size=1m']), true)
  t.equal(await configuresLogging(['--config-file', '/opt/d.json']), true)
  t.equal(await configuresLogging([], '{"log-opts":{"max-size":"1m"}}'), true)
  t.equal(
    await configuresLogging(['--log-level=warn'], '{"log-level":"warn"}'),
    false,
    'log-level applies only to the log of the engine itself',
  )
})
