/**
 * A new user has three servers, the Debian package and the README, and nothing else. `testdata/first-cluster.txt` is the
 * transcript of those commands. In it, `…` stands for any text within a line, and a line with only `…` for any lines.
 */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { startRack, waitFor } from '../scenarios/rack-fixture.ts'
import { buildDeb, uninstall } from '../support/release-packages.ts'
import { firstCluster } from './first-cluster.ts'
import { repository } from './pages.ts'
import { commandsOf, prepareDirectory, removeDirectories, runStory } from './story.ts'

const commandsMax = 8
const wordsMax = 1500

t.setTimeout(600_000)
t.teardown(removeDirectories)

const read = (file: string): string => readFileSync(path.join(repository, file), 'utf8')

function patternOf(transcript: string): RegExp {
  const lines = transcript.trimEnd().split('\n')
  const patterns = lines.map((line) =>
    line === '…' ? '(?:.*\n)*?' : `${RegExp.escape(line).replaceAll('…', '.*')}\n`,
  )
  return new RegExp(`^${patterns.join('')}$`)
}

void t.test('the README is short', async (t) => {
  const commands = firstCluster.flatMap(commandsOf).length
  t.ok(commands <= commandsMax, `${commands} commands on all servers together`)
  const words = read('README.md').trim().split(/\s+/).length
  t.ok(words <= wordsMax, `${words} words`)
})

void t.test('its commands turn three servers into a cluster with an application', async (t) => {
  const [rack] = await Promise.all([
    startRack(t, { hosts: 3 }),
    buildDeb(prepareDirectory('README.md')),
  ])
  await uninstall(rack)
  let transcript = ''
  const onCommand = (host: string, command: string, output: string): void => {
    transcript += `root@${host}# ${command}\n${output.replaceAll('\r', '')}`
  }
  const stage = { rack: async () => rack, timeoutMs: 120_000, onCommand }
  for (const story of firstCluster) if (t.passing()) await runStory(t, stage, story)
  t.comment(transcript)
  t.match(transcript, patternOf(read('test/docs/testdata/first-cluster.txt')))

  await waitFor(rack, 'three voters', async () =>
    /\b3 voters/.test(await rack.sh('n1', ['jangada', 'cluster', 'quorum'])),
  )
  for (const { name, address } of rack.spec.hosts) {
    t.equal(await rack.sh(name, ['systemctl', 'is-enabled', 'jangada']), 'enabled\n')
    const page = await rack.sh('n1', ['curl', '-fsS', `http://${address}:8080`])
    t.match(page, /^Hello from /, `the application answers on ${name}`)
  }
})
