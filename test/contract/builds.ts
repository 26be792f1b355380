/** What a real engine builds from the archives that the command packs. */
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { chmodSync, writeFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import Docker from 'dockerode'
import type { Test } from 'tap'
import { JangadaError } from '../../src/base/errors.ts'
import { dockerfileEntry } from '../../src/base/units/blobs.ts'
import { systemClock } from '../../src/platform/clock.ts'
import { dockerArchives } from '../../src/platform/docker/archives.ts'
import { withBuildSession } from '../../src/platform/docker/buildkit-session.ts'
import { DockerConnection } from '../../src/platform/docker/connection.ts'
import { projectFiles } from '../../src/platform/files/project-files.ts'
import { until } from '../../rack/until.ts'
import { type TarEntry, tarOf } from '../platform/files/tar-archives.ts'

/** With containerd's image store, BuildKit first asks the registry. This one refuses at once, while a rack's DNS is silent. */
const base = '127.0.0.1:1/base'
const from = `FROM ${base}\n`
const failed = { code: 'JGD_BUILD_FAILED' }

const large = randomBytes(5_000_000)
const many = Array.from({ length: 200 }, (_, index) => String(index))

const timeIn = (output: string): number => Number(/time (\d+)/.exec(output)?.[1])

const archivesOf = (socketPath: string) => dockerArchives(new DockerConnection({ socketPath }))

const repeatable = (read: () => AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> => ({
  [Symbol.asyncIterator]: () => read()[Symbol.asyncIterator](),
})

/** The function resolves with the output. */
const builderOn =
  (socketPath: string) =>
  async (context: AsyncIterable<Uint8Array>, signal = new AbortController().signal) => {
    const options = { args: {}, labels: {}, target: '', usesCache: true }
    let output = ''
    for await (const line of archivesOf(socketPath).build(context, options, signal))
      output += `${line}\n`
    return output
  }

export async function buildsImages(t: Test, socketPath: string): Promise<void> {
  const build = builderOn(socketPath)
  await new Docker({ socketPath }).getImage('busybox:jangada').tag({ repo: base })
  const top = t.testdir({
    // The Dockerfile has its own list, which wins.
    '.dockerignore': 'a.sh',
    Dockerfile: 'ignored',
    a: { empty: '', link: t.fixture('symlink', '../a.sh') },
    'a.sh': 'one',
    dist: { app: 'kept', map: 'ignored' },
    large,
    many: Object.fromEntries(many.map((name) => [name, `${name}\n`])),
  })
  chmodSync(path.join(top, 'a.sh'), 0o750)
  const archiveFor = async (steps: string) => {
    const ignore = 'Dockerfile\ndist\n!dist/app'
    const source = { kind: 'build', path: top, dockerfile: from + steps, ignore } as const
    const packed = await projectFiles().pack(source)
    return repeatable(() => packed.archive())
  }

  const script = [
    'echo names $(find . -mindepth 1 ! -path "./many/*" | sort) end',
    'echo mode $(stat -c "%a %u" a.sh) $(cat a/link)',
    'echo lines $(cat many/* | sort -u | wc -l)',
    'echo time $(stat -c %Y a.sh)',
    'sha256sum large',
  ]
  const steps = `COPY . /app\nWORKDIR /app\nRUN ${script.join('; ')}`
  const output = await build(await archiveFor(steps))
  t.match(
    output,
    'names ./.dockerignore ./a ./a.sh ./a/empty ./a/link ./dist ./dist/app ./large ./many end',
    'the context has neither the Dockerfile nor ignored files',
  )
  t.match(output, 'mode 750 0 one')
  t.match(output, 'lines 200')
  t.match(output, createHash('sha256').update(large).digest('hex'))
  t.notMatch(await build(await archiveFor(steps)), 'lines 200', 'the cache is used')
  writeFileSync(path.join(top, 'a.sh'), 'two')
  // File times have whole seconds in an image.
  await setTimeout(1000)
  const changed = await build(await archiveFor(steps))
  t.match(changed, 'mode 750 0 two', 'a change of the same size')
  t.ok(
    timeIn(changed) > timeIn(output),
    'the changed file is newer, so that browsers fetch it again',
  )
  // Longer than BuildKit waits for the answer to a health check.
  const late = await archiveFor('RUN sleep 12\nCOPY a.sh /\nRUN echo late $(cat /a.sh)')
  t.match(await build(late), 'late two')
  const onlyList = await archiveFor('COPY .dockerignore /\nRUN echo list $(cat /.dockerignore)')
  t.match(await build(onlyList), 'list a.sh', '.dockerignore can be the only source')
  await t.test('fails', (t) => failsToBuild(t, socketPath, archiveFor))
  await t.test('prunes its cache', (t) => prunesCache(t, socketPath))
}

async function prunesCache(t: Test, socketPath: string): Promise<void> {
  const docker = new Docker({ socketPath })
  // With containerd's image store, Docker 28.5 once answered 404 for a snapshot, probably one that it was removing.
  const cacheBytes = (): Promise<number> =>
    until(systemClock(), { what: 'the engine counts its cache', timeoutMs: 30_000 }, async () => {
      const { BuildCache } = (await docker.df()) as { BuildCache: { Size: number }[] | null }
      return (BuildCache ?? []).reduce((sum, { Size }) => sum + Size, 0)
    })
  const before = await cacheBytes()
  await archivesOf(socketPath).pruneBuildCache(2 * before)
  t.ok((await cacheBytes()) > before / 2, 'a cache within its limit stays')
  await archivesOf(socketPath).pruneBuildCache(1)
  t.ok((await cacheBytes()) < before / 2, 'a larger one shrinks')
}

/** Builds on the engine, and then fails with `message`. The engine's own message depends on a race. */
function buildEndingWith(
  message: string,
  socketPath: string,
  archive: AsyncIterable<Uint8Array>,
): Promise<string[]> {
  const build = async function* (session: string): AsyncGenerator<string> {
    const route = `/build?version=2&remote=client-session&session=${session}`
    const sent = request({ socketPath, method: 'POST', path: route }).end()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    yield await text(response)
    throw new JangadaError('JGD_BUILD_FAILED', message)
  }
  const connection = new DockerConnection({ socketPath })
  return Array.fromAsync(withBuildSession(connection, archive, new AbortController().signal, build))
}

async function failsToBuild(
  t: Test,
  socketPath: string,
  archiveFor: (steps: string) => Promise<AsyncIterable<Uint8Array>>,
): Promise<void> {
  const build = builderOn(socketPath)
  const buildFiles = (...files: TarEntry[]) => build(repeatable(() => tarOf(...files)))
  for (const step of ['COPY . /app', 'RUN true']) {
    const damaged = async function* () {
      yield* await archiveFor(step)
      throw new JangadaError('JGD_DIGEST_MISMATCH', 'damaged')
    }
    await t.rejects(
      build(repeatable(damaged)),
      { code: 'JGD_DIGEST_MISMATCH' },
      `damage, with ${step}`,
    )
  }
  await t.rejects(build(await archiveFor('COPY missing /')), failed)
  await t.rejects(build(await archiveFor('NONSENSE')), failed)
  await t.rejects(buildFiles({ name: 'other' }), failed)
  const dockerfile = { name: dockerfileEntry, text: `${from}COPY . /app` }
  await t.rejects(buildFiles(dockerfile, { name: 'pipe', type: 'fifo' }), failed)
  const tooLong = { name: 'a'.repeat(300), text: 'a' }
  await t.rejects(buildFiles(dockerfile, tooLong), { ...failed, message: /too long/ })
  const unstorable = repeatable(() => tarOf(dockerfile, tooLong))
  await t.rejects(
    buildEndingWith('walker is closed: context canceled', socketPath, unstorable),
    { ...failed, message: /too long/ },
    'the cause is named even if BuildKit reports only its effect',
  )
  await t.rejects(
    buildEndingWith('another stage has failed', socketPath, unstorable),
    { ...failed, message: 'another stage has failed' },
    'any other error of the build stays',
  )

  const abort = new AbortController()
  let reads = 0
  const aborting = async function* () {
    // The earlier reads look for the Dockerfile and for `.dockerignore`.
    const isTransfer = ++reads === 3
    let bytes = 0
    for await (const chunk of await archiveFor('COPY . /other')) {
      bytes += chunk.length
      if (isTransfer && bytes > large.length / 2) abort.abort()
      yield chunk
    }
  }
  await t.rejects(
    build(repeatable(aborting), abort.signal),
    'an abort during the transfer ends the build',
  )
}
