import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { Builds } from '../../../src/node/blobs/builds.ts'
import { makeNode, silentLog } from '../api/fixture.ts'

const request = {
  context: 'a'.repeat(64),
  args: {},
  labels: {},
  target: '',
  baseImages: [],
  usesCache: true,
  pullsAlways: false,
}

const built = { digest: 'the digest', architecture: 'amd64' }

/** Each build ends by calling `finish`, which returns the image id. */
function buildsWith(finish: () => Promise<string>, onPrune?: (keptBytes: number) => void): Builds {
  return new Builds({
    log: silentLog,
    architecture: 'amd64',
    blobs: { read: (_, use) => use(undefined as never), receive: async () => 'the digest' },
    archives: {
      async *build() {
        yield 'step 1'
        return await finish()
      },
      pruneBuildCache: async (keptBytes) => onPrune?.(keptBytes),
      save: () => undefined as never,
    },
    images: {
      imageId: async () => 'id',
      diskSpace: async () => ({
        path: '/',
        totalBytes: 1000,
        freeBytes: 0,
        totalInodes: 0,
        freeInodes: 0,
      }),
      pull: async () => undefined,
      removeImage: async () => undefined,
    },
  })
}

t.test('a build streams its output, followed by its blob digest or its error', async (t) => {
  const linesOf = async (finish: () => Promise<string>): Promise<unknown[]> => {
    const { ask } = await makeNode({ builds: buildsWith(finish) })
    const { text } = await ask('POST', '/v1/builds', request)
    return text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
  }
  t.same(await linesOf(async () => 'id'), [{ output: 'step 1' }, built])
  t.match(
    await linesOf(() => Promise.reject(new JangadaError('JGD_BUILD_FAILED', 'exit code 2'))),
    [{ output: 'step 1' }, { error: { code: 'JGD_BUILD_FAILED' } }],
  )
})

t.test('the audit log records the start of a build, and its result', async (t) => {
  const resultsOf = async (finish: () => Promise<string>): Promise<string[]> => {
    const { ask, context } = await makeNode({ builds: buildsWith(finish) })
    await ask('POST', '/v1/builds', request)
    return (await context.audit.read({ limit: 10 })).map(({ result }) => result)
  }
  t.same(await resultsOf(async () => 'id'), ['started', 'ok'])
  t.same(
    await resultsOf(() => Promise.reject(new JangadaError('JGD_BUILD_FAILED', 'exit code 2'))),
    ['started', 'JGD_BUILD_FAILED'],
  )
})

t.test('a third build is refused while two are running', async (t) => {
  const end = Promise.withResolvers<string>()
  const builds = buildsWith(() => end.promise)
  const run = () => builds.run(request, async () => undefined, new AbortController().signal)
  const running = [run(), run()]
  await t.rejects(run(), { code: 'JGD_OVERLOADED' })
  end.resolve('id')
  await Promise.all(running)
  t.same(await run(), built)
})

t.test('the build cache is pruned, also after a build that fails', async (t) => {
  const pruned = Promise.withResolvers<number>()
  const builds = buildsWith(
    () => Promise.reject(new JangadaError('JGD_BUILD_FAILED', 'no')),
    pruned.resolve,
  )
  await t.rejects(builds.run(request, async () => undefined, new AbortController().signal))
  t.equal(await pruned.promise, 100)
})

t.test('a node builds only for its own architecture', async (t) => {
  const { ask } = await makeNode({ builds: buildsWith(async () => 'id') })
  const build = async (architecture: string) =>
    (await ask('POST', '/v1/builds', { ...request, architecture })).text
  t.match(await build('amd64'), 'the digest')
  t.match(JSON.parse(await build('arm64')), { error: { code: 'JGD_BUILD_FAILED' } })
})
