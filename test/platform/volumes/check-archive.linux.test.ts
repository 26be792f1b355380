/** The check of an archive, with the real tar. */
import { execFileSync } from 'node:child_process'
import { Readable } from 'node:stream'
import t from 'tap'
import { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { SystemVolumeStore } from '../../../src/platform/volumes/volume-store.ts'

const { signal } = new AbortController()
const connection = new DockerConnection({ socketPath: '/nonexistent' })
const store = new SystemVolumeStore({ connection, signal })
const check = (bytes: Buffer) => store.checkArchive(Readable.from([bytes]), signal)

t.test('only an archive that can be unpacked passes', async (t) => {
  const cwd = t.testdir({ a: 'one', 'ç\n': 'two' })
  const script = `ln a b; ln -s /etc c; mkfifo d; truncate -s 1G e; touch -d 2100-01-01 f
    tar -cf - -b 1 --sparse --xattrs --format=posix --sort=name .`
  const archive = execFileSync('sh', ['-ec', script], { cwd })
  await t.resolves(check(Buffer.concat([archive, Buffer.alloc(2 ** 20)])))
  const failed = { code: 'JGD_COMMAND_FAILED' }
  for (const end of [0, 5, -1024, -1500]) await t.rejects(check(archive.subarray(0, end)), failed)
  await t.rejects(check(archive.fill('x', 1536, 1600)), failed, 'a damaged header')
})
