/**
 * Runs `npm start` and the tutorial in a fresh clone of the last commit, as an ordinary user with Docker:
 *
 *     npm run test:long -- container [--no-blank]     (as root)
 *
 * The user's computer is a host of a rack. The container's root file system is new, so a package that the set-up lacks
 * fails the test.
 */
import t, { type Test } from 'tap'
import { forwardedPorts } from '../../../rack/forwarded-ports.mjs'
import { until } from '../../../rack/until.ts'
import { removeCommand } from '../../../scripts/container/arguments.mjs'
import { readPage } from '../../docs/pages.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { addDockerUser, buildBaseImage, home, userId } from '../machines/docker-user.ts'
import { startMirrorProxy } from '../machines/docker-user.ts'

t.setTimeout(4 * 3_600_000)
const withBlank = !process.argv.includes('--no-blank')
const baseImage = await buildBaseImage()
const rack = await startRack(t, { hosts: 1 })
await startMirrorProxy(rack)
const { user, userWithoutDocker } = await addDockerUser(rack, 'n1', baseImage)

/** Resolves with both output streams of a script that must exit with `exitCode`. */
async function sh(t: Test, script: string, exitCode = 0): Promise<string> {
  const { code, stdout } = await user(`exec 2>&1; ${script}`)
  if (code !== exitCode) throw new Error(`${script} exited with ${code}:\n${stdout}`)
  t.pass(script.split('\n')[0] ?? '')
  return stdout
}

const eventually = (script: string): Promise<string> =>
  until(rack.clock, { what: script, timeoutMs: 1_800_000, pollMs: 2000 }, async () => {
    const { code, stdout } = await user(script)
    return code === 0 ? stdout : undefined
  })

const quote = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`
const onN1 = (script: string): string => `dist/jangada-rack exec n1 -- bash -ec ${quote(script)}`
const fetchPage = (port: number | string): string => `curl -fsSL http://127.0.0.1:${port}/`
const [dashboardPort = 0] = forwardedPorts.dashboard
const [applicationPort = 0] = forwardedPorts.application
const listContainers = 'docker ps --all --quiet'
const listImages = 'docker images --all --format {{.Repository}}:{{.Tag}}'
const imagesBefore = (await user(listImages)).stdout

/** Types the commands of a page, other than those that open a shell on n1. */
async function followPage(t: Test, name: string): Promise<void> {
  const page = readPage(name)
  for (const [file, text] of page.files) await sh(t, `printf %s ${quote(text)} >${quote(file)}`)
  let variables = ''
  for (const { text, exitCode } of page.commands) {
    if (text.endsWith('-- bash')) continue
    if (/^\w+=\$\(/.test(text)) {
      variables += `${text}\n`
      continue
    }
    if (text.includes('machine admit')) {
      await eventually(onN1('jangada machines --pending | grep jangada-000101'))
    }
    // The commands of the clone run on the computer, and all others on n1.
    await sh(t, /^(npm|dist\/)/.test(text) ? text : onN1(variables + text), exitCode)
  }
  for (const file of page.files.keys()) await sh(t, `rm ${quote(file)}`)
  t.equal(await sh(t, listContainers), '', 'the container ends with its rack')
}

await t.test('without access to Docker, a build names the ways forward', async (t) => {
  const { code, stderr } = await userWithoutDocker('npm run build:deb')
  t.equal(code, 1)
  t.match(stderr, /group "docker"[^]*sudo .*npm run build:deb/)
})

await t.test("the demo's pages open on the computer, and only on its loopback", async (t) => {
  t.comment(await sh(t, `npm start -- --keep --json steps.json ${withBlank ? '' : '--no-blank'}`))
  t.equal(await sh(t, `jq '[.steps[].ok] | all' steps.json; rm steps.json`), 'true\n')
  t.match(await sh(t, fetchPage(dashboardPort)), 'n3')
  t.match(await sh(t, fetchPage(applicationPort)), 'started')
  const published = (await sh(t, 'docker port jangada-demo')).trim().split('\n')
  for (const line of published) t.match(line, '-> 127.0.0.1:')
  t.equal(await sh(t, `find . ! -user ${userId}; ls -A node_modules`), '', 'nothing is installed')
})

await t.test(
  'jangada-rack passes input, the exit code, the directory and a terminal',
  async (t) => {
    t.equal(await sh(t, `echo hello | ${onN1('cat; exit 7')}`, 7), 'hello\n')
    t.match(await sh(t, 'cd examples; ../dist/jangada-rack exec n1 -- pwd'), /\/examples\n$/)
    await sh(t, `script --quiet --return --command ${quote(onN1('test -t 0'))} /dev/null`)
  },
)

await t.test('the tutorial', async (t) => {
  await followPage(t, 'docs/tutorial/getting-started.md')
  if (withBlank) await followPage(t, 'docs/tutorial/first-boot.md')
  await followPage(t, 'docs/tutorial/first-units.md')
})

await t.test('a second start sees changed sources, and avoids a port in use', async (t) => {
  await sh(t, `echo 'changed title' >examples/compose/www/title.txt`)
  const server = `busybox httpd -f -p 127.0.0.1:${applicationPort} & trap "kill $!" EXIT`
  const output = await sh(t, `${server}; npm start -- --keep --no-blank`)
  t.comment(output)
  t.notMatch(output, /set-up:|building the image/)
  const address = await sh(t, `docker port jangada-demo ${applicationPort}`)
  t.match(output, address.trim())
  t.match(await sh(t, `curl -fsS http://${address.trim()}/`), 'changed title')
  await sh(t, 'git checkout examples; dist/jangada-rack down')
})

await t.test('the Debian package is built in the container, and belongs to the user', async (t) => {
  await sh(t, 'npm run build:deb')
  t.equal(await sh(t, 'dpkg-deb --field dist/jangada_*.deb Package'), 'jangada\n')
  await sh(t, 'test -O dist/jangada_*.deb; rm dist/jangada_*.deb')
})

await t.test('Ctrl-C removes the rack and the container', async (t) => {
  const hasRack = 'docker exec jangada-demo test -e /var/tmp/jangada-rack/jgd/hosts/n1'
  // With job control, the command has a process group of its own, as in a terminal.
  const interrupt = `set -m; npm start -- --keep --no-blank </dev/null &
    until ${hasRack}; do sleep 1; done; kill -INT -- -$!; wait $!`
  await sh(t, interrupt, 130)
  await eventually(`test -z "$(${listContainers})"`)
})

await t.test('one command removes everything, also a frozen host', async (t) => {
  await sh(t, 'dist/jangada-rack up --hosts 1 --bare; dist/jangada-rack freeze n1')
  await sh(t, removeCommand)
  t.equal(await sh(t, `${listContainers}; docker volume ls --quiet`), '')
  t.equal(await sh(t, listImages), imagesBefore)
  t.equal(await sh(t, `find ${home} ! -user ${userId}; git status --short`), '')
  await sh(t, 'test ! -e node_modules; test ! -e dist/jangada-rack')
})
