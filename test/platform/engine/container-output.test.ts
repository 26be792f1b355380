import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { configuresLogging } from '../../../src/platform/engine/container-output.ts'
import { readEngineSettings } from '../../../src/platform/engine/settings.ts'

t.test('container output is limited in size unless dockerd configures logging', async (t) => {
  const isConfigured = async (words: readonly string[], settings = '{}'): Promise<boolean> => {
    const root = t.testdir({ run: { 'docker.pid': '42\n' }, proc: { 42: {} }, etc: { docker: {} } })
    writeFileSync(path.join(root, 'proc/42/cmdline'), ['dockerd', ...words, ''].join('\0'))
    writeFileSync(path.join(root, 'etc/docker/daemon.json'), settings)
    mkdirSync(path.join(root, 'opt'))
    writeFileSync(path.join(root, 'opt/d.json'), '{"log-driver":"journald"}')
    return configuresLogging(await readEngineSettings(root))
  }
  t.equal(await isConfigured([]), false)
  t.equal(await isConfigured(['--log-driver=journald']), true)
  t.equal(await isConfigured(['--log-opt', 'max-size=1m']), true)
  t.equal(await isConfigured(['--config-file', '/opt/d.json']), true)
  t.equal(await isConfigured([], '{"log-opts":{"max-size":"1m"}}'), true)
  t.equal(
    await isConfigured(['--log-level=warn'], '{"log-level":"warn"}'),
    false,
    'log-level applies only to the log of the engine itself',
  )
})
