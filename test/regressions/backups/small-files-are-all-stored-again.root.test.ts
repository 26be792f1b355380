/** In an archive in the order of names, a few new files changed most of restic's chunks. */
import { createHash, randomBytes } from 'node:crypto'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import type { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { resticRepository } from '../../../src/platform/files/restic.ts'
import { runScript } from '../../../src/platform/volumes/scripts.ts'
import { SystemVolumeStore } from '../../../src/platform/volumes/volume-store.ts'
import type { Bytes } from '../../../src/ports/engine/volume-store.ts'
import { debianPrograms } from '../../bench/debian-programs.ts'
import { about } from '../../contract/repository.ts'
import { newId } from '../../contract/volume-store.ts'

t.setTimeout(300_000)

const attr = `${await debianPrograms(['attr'])}/usr/bin`
const home = mkdtempSync(`${tmpdir()}/jangada-volumes-`)
const stop = new AbortController()
const { signal } = stop
const sh = (text: string, directory: string) =>
  runScript({ what: text, text: `PATH=$PATH:${attr}; cd "$1"; ${text}`, args: [directory] })
t.teardown(async () => {
  stop.abort()
  await sh('umount -l disk || true; rm -rf --one-file-system "$1"', home)
})
await sh('mkdir disk; truncate -s 1G image; mkfs.ext4 -q image; mount -o loop image disk', home)
const connection = {
  info: async () => ({ DockerRootDir: `${home}/disk` }),
} as unknown as DockerConnection
const store = new SystemVolumeStore({ connection, signal })

async function createVolume(content: Bytes | 'empty' = 'empty') {
  const id = newId()
  await store.writeVolume({ id, isPooled: false }, { name: 'data', labels: {} }, content, signal)
  const path = (await sh(`find "$1" -maxdepth 6 -path '*/${id}/data/data'`, `${home}/disk`)).trim()
  if (path === '') throw new Error('the volume has no directory')
  return { path, archive: () => store.readVolume('data', id, signal) }
}

await t.test('50 new files beside 5,000 old ones', async (t) => {
  const { path, archive } = await createVolume()
  const url = `${home}/repository`
  const open = resticRepository({ cache: `${home}/cache`, secrets: home })
  const repository = open({ url, passphrase: 'correct horse' }, signal)
  await repository.create()
  const storedWith = async (from: number, to: number): Promise<number> => {
    for (let at = from; at < to; at += 1) {
      const name = createHash('sha1').update(String(at)).digest('hex')
      mkdirSync(`${path}/${name.slice(0, 2)}`, { recursive: true })
      writeFileSync(`${path}/${name.slice(0, 2)}/${name}`, randomBytes(10_000))
    }
    await repository.write('data.tar', about, archive())
    return Number.parseInt(await sh('du -sb', url))
  }
  const first = await storedWith(0, 5000)
  const added = (await storedWith(5000, 5050)) - first
  t.comment(`the second backup has stored ${added} bytes`)
  // Each repository cuts its chunks at other places. The largest has 8 MiB.
  t.ok(added < 8 * 2 ** 20 + 600_000, 'the new files, and at most one old chunk')
})

await t.test('the order changes nothing in what is restored', async (t) => {
  const { path, archive } = await createVolume()
  const acl =
    '0x0200000001000700ffffffff02000500d204000004000500ffffffff10000500ffffffff20000000ffffffff'
  await sh(
    String.raw`mkdir -p a/deep/er a.b b empty; echo 1 >a/old; echo 2 >b/middle; echo 3 >a/deep/er/new; echo 4 >a.b/c
    ln a/old b/link; ln -s /etc/passwd a/deep/absolute; ln -s ../a b/up; ln -s a near; ln -P b/up a/up
    mkfifo a/pipe; mknod b/device c 1 3; truncate -s 20M holes; echo end >>holes
    touch -- -C ' two  spaces ' 'back\nslash' '*' "$(printf 'line\nbreak\377')"
    chown 33:4000000 a/old a/deep .; chmod 6750 a/old; chmod 2710 . a; chmod 0 a/deep/er; chmod 1777 b
    setfattr -n user.colour -v blue a/old a .; setfattr -n system.posix_acl_default -v ${acl} a .
    setfattr -n system.posix_acl_access -v ${acl} a.b
    setfattr -n security.capability -v 0x0100000200040000000000000000000000000000 b/middle
    touch -d 1960-01-01 a/old; touch -d 2001-01-01 b/middle a b a/deep; touch -d 2100-01-01 a/deep/er/new`,
    path,
  )
  const describe = String.raw`find . -printf '%p %y %m %U:%G %T@ %n %l\n' | sort
    find . -print0 | sort -z | xargs -0 getfattr -hd -m - -e hex
    find . -type f -exec cksum {} + | sort; du -sm`
  const restored = await createVolume(archive())
  t.equal(await sh(describe, restored.path), await sh(describe, path))
  const empty = await createVolume()
  t.equal(
    await sh(describe, (await createVolume(empty.archive())).path),
    await sh(describe, empty.path),
  )
})

await t.test('a path that is too long for a list is still in the archive', async (t) => {
  const { path, archive } = await createVolume()
  const name = 'x'.repeat(250)
  await sh(
    `mkdir ${name}; echo deepest >${name}/file; for _ in $(seq 17); do mkdir up; mv ${name} up; mv up ${name}; done`,
    path,
  )
  t.ok((await buffer(archive())).includes('deepest'))
})

await t.test('a list that is cut short fails the archive', async (t) => {
  const { path, archive } = await createVolume()
  await sh('touch one two', path)
  mkdirSync(`${home}/bin`)
  writeFileSync(`${home}/bin/sort`, '#!/bin/sh\nhead -zn 1; kill -KILL $$', { mode: 0o755 })
  const searchPath = process.env['PATH']
  t.teardown(() => {
    process.env['PATH'] = searchPath
  })
  process.env['PATH'] = `${home}/bin:${searchPath}`
  await t.rejects(buffer(archive()), { message: /sort has failed/ })
})
