/** Implements `Repository` with restic 0.14 or newer. Secrets reach it through its environment, and ssh through files. */
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { type ErrorCode, JangadaError } from '../../base/errors.ts'
import { listNames } from '../../base/text/text.ts'
import type { Bytes } from '../../ports/engine/volume-store.ts'
import type { OpenRepository, Repository, RepositoryAccess } from '../../ports/files/repository.ts'
import { spawnWithPipes } from '../commands.ts'
import { requireProgram } from '../volumes/scripts.ts'

const stderrCharactersMax = 16_384
/** After SIGINT, restic has this long to remove its lock. */
const killAfterMs = 5000
/** restic forgets at most this many snapshots in one call, so that the command line stays short. */
const forgottenMax = 10_000

/**
 * restic 0.18 repeats a request for a quarter of an hour, even if the bucket does not exist or the keys are wrong. restic
 * 0.14 repeats each request for minutes after ssh has ended, although it never connects again.
 */
const futileRetry =
  /retrying after.*(bucket does not exist|signature we calculated|access key id|: connection lost|ssh command exited)/i

/** restic exits with 0 although it could not delete a file. */
const failedRemoval = /unable to remove/

export interface ResticDirectories {
  /** For restic's encrypted cache. */
  readonly cache: string
  /** In memory, and only for root. */
  readonly secrets: string
}

export const resticRepository =
  (directories: ResticDirectories): OpenRepository =>
  (access, signal) => {
    const stream = (args: readonly string[], input?: Input): Bytes =>
      runRestic({ ...directories, access, signal }, args, input)
    const run = (...args: readonly string[]): Promise<string> => text(stream(args))
    return {
      create: async () => {
        await run('init')
      },
      list: (onUnreadable) => listSnapshots(run, access, onUnreadable),
      write: async (file, { host, tags }, content) => {
        const args = [
          'backup',
          '--force',
          '--json',
          '--quiet',
          `--host=${host}`,
          `--tag=${tags.join()}`,
        ]
        const output =
          content instanceof Uint8Array
            ? stream([...args, file], { file, content })
            : stream([...args, '--stdin', `--stdin-filename=${file}`], { stdin: content })
        const [, id] = /"snapshot_id":"(\w{8})/.exec(await text(output)) ?? []
        if (id !== undefined) return id
        throw new JangadaError('JGD_BACKUP_TARGET', `restic has not stored ${file}`)
      },
      read: (file, id) => stream(['dump', '--no-lock', id, `/${file}`]),
      unlock: async () => {
        const isLocked = async () => /^[0-9a-f]{64}$/m.test(await run('list', 'locks', '--no-lock'))
        if (!(await isLocked())) return { isStillLocked: false }
        await run('unlock')
        return { isStillLocked: await isLocked() }
      },
      forget: async (ids) => {
        for (let at = 0; at < ids.length; at += forgottenMax)
          await run('forget', ...ids.slice(at, at + forgottenMax))
      },
      prune: async () => {
        await run('prune')
      },
      check: async () => {
        await run('check', '--no-lock')
      },
    }
  }

/**
 * `restic snapshots` leaves out what it cannot load, as after a broken connection, and exits with 0. So its answer is
 * compared with the names of the snapshots' files, from before and after: another cluster may add or delete some meanwhile.
 */
async function listSnapshots(
  run: (...args: readonly string[]) => Promise<string>,
  { url }: RepositoryAccess,
  onUnreadable: Parameters<Repository['list']>[0],
): ReturnType<Repository['list']> {
  type Loaded = readonly { id: string; hostname: string; tags?: string[] }[] | null
  const readIds = async () =>
    new Set((await run('list', 'snapshots', '--no-lock')).match(/^[0-9a-f]{64}$/gm))
  const shorten = (id: string): string => id.slice(0, 8)
  const before = await readIds()
  const loaded = (JSON.parse(await run('snapshots', '--json', '--no-lock')) as Loaded) ?? []
  const absent = before.difference(new Set(loaded.map(({ id }) => id)))
  const unreadable = absent.size === 0 ? [] : [...absent.intersection(await readIds())].map(shorten)
  if (unreadable.length > 0 && onUnreadable === undefined) {
    const message = `these snapshots of ${url} cannot be read: ${listNames(unreadable)}`
    const hint = 'try again. If they stay, see "restic check". A restore can go on with --backup ID'
    throw new JangadaError('JGD_BACKUP_TARGET', message, { hint })
  }
  if (unreadable.length > 0) onUnreadable?.(unreadable)
  return loaded.map(({ id, hostname: host, tags = [] }) => ({ id: shorten(id), host, tags }))
}

/** Standard input, or a file in the working directory. */
type Input = Partial<{ stdin: Bytes; file: string; content: Uint8Array }>

interface Call extends ResticDirectories {
  readonly access: RepositoryAccess
  readonly signal: AbortSignal
}

/**
 * Yields the standard output, and ends without an error only if restic has succeeded and has got all of `input`. An error of
 * the input comes before that of restic, which may only be its consequence.
 */
async function* runRestic(call: Call, args: readonly string[], input: Input = {}): Bytes {
  const { access, signal } = call
  await requireProgram('restic', 'restic')
  if (access.ssh) await requireProgram('ssh', 'openssh-client')
  const cwd = await mkdtemp(path.join(call.secrets, 'restic-'))
  try {
    const { options, env } = await connectionOf(access, cwd)
    if (input.file) await writeFile(path.join(cwd, input.file), input.content ?? '')
    const cache = ['--cache-dir', call.cache, '--cleanup-cache']
    const child = spawnWithPipes('restic', [...cache, ...options, ...args], { cwd, env })
    const stop = (): void => {
      child.kill('SIGINT')
      child.stdin.destroy()
      setTimeout(() => child.kill('SIGKILL'), killAfterMs).unref()
    }
    signal.addEventListener('abort', stop)
    if (signal.aborted) stop()
    let stderr = ''
    child.stderr.on('data', (more) => (stderr = `${stderr}${more}`.slice(-stderrCharactersMax)))
    child.stderr.on('data', () => {
      if (futileRetry.test(stderr)) stop()
    })
    const ended = once(child, 'close').catch(() => [undefined])
    const source = watched(input.stdin)
    const written = pipeline(source.chunks, child.stdin).catch((error: unknown) => ({ error }))
    try {
      yield* child.stdout
      const [code] = (await ended) as [unknown]
      if (source.errors.length > 0) throw source.errors[0]
      if (code !== 0 || failedRemoval.test(stderr)) throw failureOf(access, args[0], stderr)
      const failure = await written
      if (failure !== undefined) throw failure.error
    } finally {
      signal.removeEventListener('abort', stop)
      if (child.exitCode === null) stop()
    }
  } finally {
    await rm(cwd, { recursive: true, force: true })
  }
}

/** Tells an error of the input from one of the pipe. A pipe that breaks only ends `chunks`. */
function watched(input: Bytes | undefined): { chunks: Bytes; errors: readonly unknown[] } {
  const errors: unknown[] = []
  async function* chunks(): Bytes {
    try {
      yield* input ?? []
    } catch (error) {
      errors.push(error)
      throw error
    }
  }
  return { chunks: chunks(), errors }
}

/** Writes the files for ssh into `cwd`. ssh trusts only the given host keys, and reads no configuration. */
async function connectionOf({ url, passphrase, s3, ssh }: RepositoryAccess, cwd: string) {
  const env = { ...process.env, RESTIC_PASSWORD: passphrase }
  if (s3 !== undefined) {
    const keys = { AWS_ACCESS_KEY_ID: s3.keyId, AWS_SECRET_ACCESS_KEY: s3.secretKey }
    const options = ['--repo', `s3:${s3.endpoint}/${url.slice('s3://'.length)}`]
    return { options, env: { ...env, ...keys, AWS_DEFAULT_REGION: s3.region } }
  }
  if (ssh === undefined) return { options: ['--repo', url], env }
  const { username, hostname, port, pathname } = new URL(url)
  await writeFile(path.join(cwd, 'key'), `${ssh.privateKey.trim()}\n`, { mode: 0o600 })
  await writeFile(
    path.join(cwd, 'hosts'),
    ssh.hostKeys.map((key) => `backup ${key}\n`),
  )
  const settings = [
    'BatchMode=yes',
    'IdentitiesOnly=yes',
    'ConnectTimeout=20',
    'ServerAliveInterval=20',
    'StrictHostKeyChecking=yes',
    'HostKeyAlias=backup',
    'UserKnownHostsFile=hosts',
    'GlobalKnownHostsFile=/dev/null',
  ].map((each) => `-o ${each}`)
  const command = `ssh -F /dev/null ${settings.join(' ')} -i key -p ${port || 22} -l ${username} ${hostname} -s sftp`
  const repository = `sftp:${hostname}:${pathname.replace(/^\/~\//, '')}`
  return { options: ['--repo', repository, '-o', `sftp.command=${command}`], env }
}

/** restic has exit codes for the first two only since 0.17. It may drop the last lines of ssh. */
const failures: readonly (readonly [RegExp, ErrorCode, string])[] = [
  [/wrong password/, 'JGD_BACKUP_PASSPHRASE', 'the passphrase is wrong for'],
  [
    /unable to open config file.*(no such file|key does not exist|file does not exist)|bucket does not exist/,
    'JGD_BACKUP_NO_REPOSITORY',
    'there is no repository in',
  ],
  [/no space left|quota exceeded/i, 'JGD_BACKUP_NO_SPACE', 'there is no space for a backup to'],
  [
    /Host key verification failed|HOST IDENTIFICATION|ssh: @@@/,
    'JGD_BACKUP_TARGET',
    'the given host key is not that of',
  ],
  [/contains errors|verification failed/, 'JGD_BACKUP_DAMAGED', 'data is damaged or missing in'],
]

function failureOf({ url }: RepositoryAccess, command = '', stderr: string): JangadaError {
  const [, code = 'JGD_BACKUP_TARGET', what = `restic ${command} has failed for`] =
    failures.find(([pattern]) => pattern.test(stderr)) ?? []
  // Stack traces follow some errors.
  const lines = stderr
    .split('\n')
    .filter((line) => /^\S+ /.test(line) && !/signal interrupt|context canceled/.test(line))
  const cause = [...new Set(lines)].slice(-3).join(' ').replaceAll(/\s+/g, ' ')
  const isPlain = code === 'JGD_BACKUP_PASSPHRASE' || code === 'JGD_BACKUP_NO_REPOSITORY'
  return new JangadaError(code, `${what} ${url}${isPlain ? '' : `: ${cause || 'no response'}`}`)
}
