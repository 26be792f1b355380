/**
 * The errors of the builds on a system that cannot run them. The tests start them in
 * a copy of `scripts/`, in which nothing is installed.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync } from 'node:fs'
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import t, { type Test } from 'tap'

const repository = path.join(import.meta.dirname, '../..')
interface SetUp {
  readonly missingPackages: (
    system: { readonly name: string; readonly release?: number },
    options: { readonly tests: boolean; readonly find: (file: string) => string | undefined },
  ) => string[]
}
const setUpScript = pathToFileURL(path.join(repository, 'scripts/lib/setup.mjs')).href
const { missingPackages } = (await import(setUpScript)) as SetUp
const clone = mkdtempSync(path.join(tmpdir(), 'jangada-set-up-'))
t.teardown(() => rmSync(clone, { recursive: true }))
cpSync(path.join(repository, 'scripts'), path.join(clone, 'scripts'), { recursive: true })
const ports = 'rack/forwarded-ports.mjs'
cpSync(path.join(repository, ports), path.join(clone, ports))
mkdirSync(path.join(clone, 'test'))
writeFileSync(path.join(clone, 'test/any.test.ts'), '')
const filesOfClone = (): string[] => readdirSync(clone, { recursive: true }) as string[]
const untouched = filesOfClone()

interface Machine {
  /**
   * JavaScript that makes the process believe that it runs on another system or as another user.
   */
  readonly pretend: string
}

/** Runs the script like npm does, and checks that it installs and builds nothing. */
function runScript(t: Test, name: 'build:deb' | 'build', { pretend }: Machine) {
  const preload = `data:text/javascript,${encodeURIComponent(pretend)}`
  const script = path.join(clone, 'scripts', name === 'build' ? 'build.mjs' : 'build-anywhere.mjs')
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--import', preload, script], {
    encoding: 'utf8',
    env: {
      ...process.env,
      // With an engine, `npm run build:deb` would run in a container.
      DOCKER_HOST: `unix://${clone}/no-engine.sock`,
      npm_lifecycle_event: name,
    },
  })
  t.same(filesOfClone(), untouched, 'nothing is changed')
  return { status, stdout, stderr }
}

const notRoot = 'process.getuid = () => 1000'
const onMac = "Object.defineProperty(process, 'platform', { value: 'darwin' })"

for (const name of ['build:deb'] as const) {
  t.test(`npm run ${name} without root prints the command to run`, async (t) => {
    const { status, stdout, stderr } = runScript(t, name, { pretend: notRoot })
    t.equal(status, 1)
    t.equal(stdout, '')
    t.match(stderr, /needs root/)
    t.ok(stderr.endsWith(`as root, for example: sudo env "PATH=$PATH" npm run ${name}\n`), stderr)
  })

  t.test(`npm run ${name} on a non-Linux system names the supported system`, async (t) => {
    const { status, stdout, stderr } = runScript(t, name, { pretend: onMac })
    t.same({ status, stdout }, { status: 1, stdout: '' })
    t.match(stderr, /Debian 12 or 13, or Docker, but this is macOS/)
  })
}

t.test('an older Node, which cannot load TypeScript, is told which version it needs', async (t) => {
  const pretend = "Object.defineProperty(process.versions, 'node', { value: '20.19.2' })"
  const { status, stderr } = runScript(t, 'build', { pretend })
  t.equal(status, 1)
  t.match(stderr, /needs Node 26 .* is 20\.19\.2/)
})

t.test('on a system other than Debian 12 and 13 the error names the missing programs', (t) => {
  const find = (file: string) => (/^(radvd|zstd)$/.test(file) ? undefined : file)
  const packagesOn = (name: string, release?: number) =>
    missingPackages({ name, ...(release && { release }) }, { tests: false, find })
  t.same(packagesOn('Debian', 12), ['radvd', 'zstd'])
  t.throws(() => packagesOn('Fedora Linux 41'), {
    message: /this is Fedora Linux 41, .* missing: radvd, zstd\.$/,
  })
  t.end()
})

t.test("Debian 13 has a separate package for Docker's command line", (t) => {
  const find = (file: string) => (file.startsWith('docker') ? undefined : file)
  const packagesOn = (release: number) =>
    missingPackages({ name: 'Debian', release }, { tests: false, find })
  t.same(packagesOn(12), ['docker.io', 'docker-registry'])
  t.same(packagesOn(13), ['docker.io', 'docker-cli', 'docker-registry'])
  t.end()
})

t.test('programs in sbin are found even when PATH lacks sbin, as after `su`', async (t) => {
  const project = pathToFileURL(path.join(repository, 'scripts/lib/project.mjs')).href
  const findCommand = "capture('sh', ['-c', 'command -v debootstrap'])"
  const output = execFileSync(
    process.execPath,
    [
      '-e',
      `import('${project}').then(({ capture }) => ${findCommand}).then((r) => console.log(r.output))`,
    ],
    { encoding: 'utf8', env: { PATH: '/usr/local/bin:/usr/bin:/bin' } },
  )
  t.match(output, /\/sbin\/debootstrap$/m)
})
