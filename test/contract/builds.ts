/** What a real engine builds from the archives that the command packs. */
import { createHash, randomBytes } from 'node:crypto'
import { chmodSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { Test } from 'tap'
import { JangadaError } from '../../src/base/errors.ts'
import { dockerfileEntry } from '../../src/base/units/blobs.ts'
import { dockerArchives } from '../../src/platform/docker/archives.ts'
import { DockerConnection } from '../../src/platform/docker/connection.ts'
import { projectFiles } from '../../src/platform/files/project-files.ts'
import { tarOf } from '../platform/files/tar-archives.ts'

const from = 'FROM busybox:jangada\n'
const failed = { code: 'JGD_BUILD_FAILED' }

export async function buildsImages(t: Test, socketPath: string): Promise<void> {
  const archives = dockerArchives(new DockerConnection({ socketPath }))
  /** Resolves with the output. */
  const build = async (
    context: AsyncIterable<Uint8Array>,
    signal = new AbortController().signal,
  ) => {
    const options = { args: {}, labels: {}, target: '', usesCache: true }
    return (await Array.fromAsync(archives.build(context, options, signal))).join('\n')
  }
  const large = randomBytes(5_000_000)
  const top = t.testdir({
    Dockerfile: 'ignored',
    a: { empty: '', link: t.fixture('symlink', '../a.sh') },
    'a.sh': 'one',
    dist: { app: 'kept', map: 'ignored' },
    large,
    many: Object.fromEntries(Array.from({ length: 200 }, (_, n) => [`${n}`, `${n}\n`])),
  })
  chmodSync(path.join(top, 'a.sh'), 0o750)
  const archiveFor = async (steps: string) => {
    const ignore = 'Dockerfile\ndist\n!dist/app'
    const source = { kind: 'build', path: top, dockerfile: from + steps, ignore } as const
    return (await projectFiles().pack(source)).archive()
  }

  const script = [
    'echo names $(find . -mindepth 1 ! -path "./many/*" | sort) end',
    'echo mode $(stat -c "%a %u" a.sh) $(cat a/link)',
    'echo lines $(cat many/* | sort -u | wc -l)',
    'sha256sum large',
  ]
  const steps = `COPY . /app\nWORKDIR /app\nRUN ${script.join('; ')}`
  const output = await build(await archiveFor(steps))
  t.match(
    output,
    'names ./a ./a.sh ./a/empty ./a/link ./dist ./dist/app ./large ./many end',
    'the context has neither the Dockerfile nor ignored files',
  )
  t.match(output, 'mode 750 0 one')
  t.match(output, 'lines 200')
  t.match(output, createHash('sha256').update(large).digest('hex'))
  t.notMatch(await build(await archiveFor(steps)), 'lines 200', 'the cache is used')
  writeFileSync(path.join(top, 'a.sh'), 'two')
  t.match(await build(await archiveFor(steps)), 'mode 750 0 two', 'a change of the same size')

  for (const step of ['COPY . /app', 'RUN true']) {
    const damaged = async function* () {
      yield* await archiveFor(step)
      throw new JangadaError('JGD_DIGEST_MISMATCH', 'damaged')
    }
    await t.rejects(build(damaged()), { code: 'JGD_DIGEST_MISMATCH' }, `damage, with ${step}`)
  }
  await t.rejects(build(await archiveFor('COPY missing /')), failed)
  await t.rejects(build(await archiveFor('NONSENSE')), failed)
  await t.rejects(build(tarOf({ name: 'other' })), failed)
  const dockerfile = { name: dockerfileEntry, text: `${from}COPY . /app` }
  await t.rejects(build(tarOf(dockerfile, { name: 'pipe', type: 'fifo' })), failed)

  const abort = new AbortController()
  const aborting = async function* () {
    let bytes = 0
    for await (const chunk of await archiveFor('COPY . /other')) {
      if ((bytes += chunk.length) > large.length / 2) abort.abort()
      yield chunk
    }
  }
  await t.rejects(build(aborting(), abort.signal), 'an abort during the transfer ends the build')
  // Longer than BuildKit waits for the answer to a health check.
  const late = await archiveFor('RUN sleep 12\nCOPY a.sh /\nRUN echo late $(cat /a.sh)')
  t.match(await build(late), 'late two')
}
