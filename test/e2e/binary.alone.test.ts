/** Runs the binary on a minimal Debian without Node, npm or build tools. */
import { execFileSync, spawnSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync } from 'node:fs'
import { renameSync, rmSync, statSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'

const root = path.join(import.meta.dirname, '..', '..')
const binary = path.join(root, 'dist', 'jangada')
/** Kept between runs, because downloading Debian takes a minute. */
const cache = '/var/cache/jangada-build'

/** The highest allowed start time, as a multiple of the start time of an empty Node program. */
const startFactorMax = 2
/**
 * The size limit for the binary after `zstd -3`, which is fast. `npm run bench -- footprint` measures the size
 * after `zstd -19`. The signed UEFI boot loaders, the documentation with its site, and the dashboard account for 3 MB.
 */
const compressedBytesMax = 37e6
const startCount = 21

/**
 * The timeout is long because the Debian download and the compression are synchronous, and take long on a slow machine.
 */
const timeoutMs = 600_000
t.setTimeout(timeoutMs)

/** Returns a Debian root file system: debootstrap's minbase variant, and the one library that Node needs besides. */
function bareDebian(): string {
  const directory = path.join(cache, 'minbase-with-libatomic')
  if (existsSync(directory)) return directory
  mkdirSync(cache, { recursive: true })
  const draft = mkdtempSync(path.join(cache, 'minbase-'))
  execFileSync('debootstrap', ['--variant=minbase', '--include=libatomic1', 'bookworm', draft], {
    stdio: 'ignore',
  })
  renameSync(draft, directory)
  return directory
}

t.test('the binary runs on a minimal Debian', { timeout: timeoutMs }, (t) => {
  const debian = bareDebian()
  const inside = mkdtempSync(path.join(debian, 'tmp', 'jangada-'))
  copyFileSync(binary, path.join(inside, 'jangada'))
  execFileSync('mount', ['-t', 'proc', 'proc', path.join(debian, 'proc')])
  t.teardown(() => {
    execFileSync('umount', [path.join(debian, 'proc')])
    rmSync(inside, { recursive: true })
  })
  t.notOk(existsSync(path.join(debian, 'usr/bin/node')), 'there is no Node')
  const command = path.join('/', path.relative(debian, inside), 'jangada')
  const { stdout, stderr, status } = spawnSync('chroot', [debian, command, '--version'], {
    encoding: 'utf8',
  })
  const manifest = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8')) as {
    version: string
  }
  t.same({ stdout, stderr, status }, { stdout: `${manifest.version}\n`, stderr: '', status: 0 })
  t.end()
})

t.test('the binary prints its documentation without a checkout', (t) => {
  const result = spawnSync(binary, ['docs', 'units'], { cwd: '/', encoding: 'utf8' })
  t.match(result, { status: 0, stdout: /^# Unit files\n/ })
  t.end()
})

t.test('the state directory may be relative to the working directory', (t) => {
  const cwd = t.testdir()
  for (const command of [
    ['init', '--no-check', '--address', '192.0.2.1'],
    ['machine', 'accept-hardware'],
    ['cluster', 'recover'],
  ]) {
    const args = [...command, '--state-dir', 'state']
    t.match(spawnSync(binary, args, { cwd, encoding: 'utf8' }), { status: 0 }, args.join(' '))
  }
  t.ok(existsSync(path.join(cwd, 'state/machine-key.pem')))
  t.end()
})

t.test('a file that cannot be read is a usage error, not an internal one', (t) => {
  const cwd = t.testdir({ directory: {} })
  for (const command of ['unit verify', 'units --token-file', 'cluster upgrade --sha256 00']) {
    const args = [...command.split(' '), 'directory']
    const result = spawnSync(binary, args, { cwd, encoding: 'utf8' })
    t.match(result, { status: 2, stderr: /cannot read directory: .*JGD_USAGE/ }, command)
  }
  t.end()
})

t.test('Node does not interpret --env-file as one of its own options', (t) => {
  const cwd = t.testdir({
    'app.env': 'NODE_OPTIONS=--require ./missing.js\nTAG=7',
    'compose.yaml': 'services: {web: {image: "web:${TAG}"}}',
  })
  const config = (file: string) =>
    spawnSync(binary, ['compose', '-p', 'shop', '--env-file', file, 'config'], {
      cwd,
      encoding: 'utf8',
    })
  t.match(config('app.env'), { status: 0, stdout: /web:7/ })
  t.match(config('typo.env'), { status: 1, stderr: /typo.env: the file does not exist/ })
  t.end()
})

t.test('an unknown command exits with 2', (t) => {
  const { stderr, status } = spawnSync(binary, ['no-such-command'], { encoding: 'utf8' })
  t.equal(status, 2)
  t.match(stderr, /no-such-command/)
  t.end()
})

/**
 * Alternately starts the binary and an empty Node program, and compares their times, so that a busy machine affects
 * both equally. `npm run bench -- footprint` reports the absolute time in milliseconds.
 */
t.test('`jangada --version` starts fast, because it loads no other command', (t) => {
  const measureMs = (file: string, ...args: readonly string[]): number => {
    const startMs = performance.now()
    execFileSync(file, args)
    return performance.now() - startMs
  }
  const binaryMs: number[] = []
  const emptyProgramMs: number[] = []
  for (let start = 0; start < startCount; start += 1) {
    binaryMs.push(measureMs(binary, '--version'))
    emptyProgramMs.push(measureMs(process.execPath, '-e', '0'))
  }
  const ownMs = Math.min(...binaryMs)
  const bareMs = Math.min(...emptyProgramMs)
  t.comment(
    `fastest of ${startCount}: ${ownMs.toFixed(1)} ms, and Node itself ${bareMs.toFixed(1)} ms`,
  )
  t.ok(ownMs <= startFactorMax * bareMs, `it takes at most ${startFactorMax} times as long as Node`)
  t.end()
})

t.test('the compressed binary is within its size limit', { timeout: timeoutMs }, (t) => {
  const directory = t.testdir()
  const compressed = path.join(directory, 'jangada.zst')
  execFileSync('zstd', ['-q', '-3', binary, '-o', compressed])
  const { size } = statSync(compressed)
  t.comment(`zstd -3: ${(size / 1e6).toFixed(1)} MB`)
  t.ok(size <= compressedBytesMax, `${compressedBytesMax / 1e6} MB at most`)
  t.end()
})
