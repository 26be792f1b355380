/** What every `Repository` must do, whichever restic and whichever server is behind it. */
import { randomBytes } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import type { Test } from 'tap'
import { utf8 } from '../../src/base/encoding/bytes.ts'
import type { OpenRepository, RepositoryAccess } from '../../src/ports/files/repository.ts'

export const { signal: never } = new AbortController()
export const about = { host: 'cluster', tags: ['jangada', 'bytes=7'] }

export async function* streamOf(...chunks: readonly (Uint8Array | Error)[]) {
  for (const chunk of chunks) {
    if (chunk instanceof Error) throw chunk
    yield chunk
  }
}

/** `access` names a place without a repository. */
export async function repositoryContract(t: Test, open: OpenRepository, access: RepositoryAccess) {
  const repository = open(access, never)
  await t.rejects(repository.list(), { code: 'JGD_BACKUP_NO_REPOSITORY' })
  await repository.create()
  const wrong = open({ ...access, passphrase: 'wrong' }, never)
  await t.rejects(wrong.list(), { code: 'JGD_BACKUP_PASSPHRASE' })

  const data = randomBytes(3 * 2 ** 20)
  const id = await repository.write('db.tar', about, streamOf(data, data))
  const whole = await repository.write('manifest.json', about, utf8('{}'))
  const cut = repository.write('db.tar', about, streamOf(data, new Error('the stream was cut')))
  await t.rejects(cut, { message: 'the stream was cut' })
  const listed = await repository.list()
  t.same(
    listed.find((each) => each.id === id),
    { id, ...about },
  )
  t.equal(String(await buffer(repository.read('manifest.json', whole))), '{}')

  t.same(await repository.unlock(), { isStillLocked: false })
  await repository.forget(listed.flatMap((each) => (each.id === id ? [] : each.id)))
  await repository.prune()
  await t.rejects(buffer(repository.read('manifest.json', whole)), 'a forgotten file is gone')
  const read = await buffer(repository.read('db.tar', id))
  t.ok(read.equals(Buffer.concat([data, data])), 'the file that was kept has its bytes')
  await repository.check()
}
