/** Faults of a target that restic does not report, with Debian's restic and the newest one. Then the same on a rack. */
import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t, { type Test } from 'tap'
import { resticRepository } from '../../../src/platform/files/restic.ts'
import { about, never, streamOf } from '../../contract/repository.ts'
import * as sites from '../../scenarios/burning-site.ts'
import { condaPrograms, prepareSftp } from '../../support/backup-servers.ts'

t.setTimeout(3_000_000)
const options = { timeout: 900_000 }
const { passphrase } = sites

function setUp(t: Test, programs: string) {
  const directory = mkdtempSync(path.join(tmpdir(), 'repository-'))
  const searchPath = process.env['PATH']
  process.env['PATH'] = `${programs}:${searchPath}`
  t.teardown(() => {
    process.env['PATH'] = searchPath
    execFileSync('chattr', ['-R', '-i', directory])
    rmSync(directory, { recursive: true })
  })
  const cache = `${directory}/cache`
  const secrets = `${directory}/secrets`
  mkdirSync(secrets)
  return { directory, cache, open: resticRepository({ cache, secrets }) }
}

/** Forwards to `port`, and cuts each connection after `limit` bytes of responses. `most`: those of the longest one. */
async function startCutter(t: Test, port: number) {
  const cutter = { port: 0, limit: Infinity, most: 0 }
  const server = createServer((client) => {
    const upstream = connect(port, '127.0.0.1')
    let bytes = 0
    client.on('error', () => {}).on('close', () => upstream.destroy())
    client.pipe(upstream)
    upstream.on('error', () => {}).on('close', () => client.destroy())
    upstream.on('data', (chunk: Buffer) => {
      bytes += chunk.length
      cutter.most = Math.max(cutter.most, bytes)
      if (bytes > cutter.limit) upstream.destroy()
      else client.write(chunk)
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  cutter.port = (server.address() as AddressInfo).port
  return cutter
}

async function breaksConnection(t: Test, programs: string): Promise<void> {
  const { directory, cache, open } = setUp(t, programs)
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  await once(probe.close(), 'close')
  const { command, url, ssh } = await prepareSftp(directory, '127.0.0.1', port)
  const server = spawn(command[0], command.slice(1))
  t.teardown(() => void server.kill())
  await once(server.stderr, 'data')
  server.stderr.resume()
  const cutter = await startCutter(t, port)
  const access = { url: `${url.replace(`:${port}`, `:${cutter.port}`)}/a`, passphrase, ssh }
  const repository = open(access, never)
  await repository.create()
  for (let at = 0; at < 8; at += 1) await repository.write('a', about, randomBytes(9))
  rmSync(cache, { recursive: true })
  cutter.most = 0
  t.equal((await repository.list()).length, 8)
  for (const bytes of [1500, 3000]) {
    rmSync(cache, { recursive: true })
    cutter.limit = cutter.most - bytes
    await t.rejects(
      repository.list(),
      { code: 'JGD_BACKUP_TARGET' },
      `${bytes} bytes before its end`,
    )
  }

  cutter.limit = Infinity
  cutter.most = 0
  const write = () => repository.write('b', about, streamOf(randomBytes(30e6)))
  await write()
  cutter.limit = cutter.most / 2
  await t.rejects(write(), { code: 'JGD_BACKUP_TARGET' }, 'in the middle of a backup')
}

async function keepsFiles(t: Test, programs: string): Promise<void> {
  const { directory, open } = setUp(t, programs)
  const repository = open({ url: `${directory}/a`, passphrase }, never)
  await repository.create()
  const unborn = repository.write('db.tar', about, streamOf(new Error('no stream')))
  await t.rejects(unborn, { message: 'no stream' })
  const id = await repository.write('db.tar', about, streamOf(randomBytes(999)))
  const setFlag = (flag: string, files: string) =>
    execFileSync('sh', ['-c', `chattr ${flag} ${directory}/a/${files}`])
  setFlag('+i', 'snapshots/*')
  await t.rejects(repository.forget([id]), { code: 'JGD_BACKUP_TARGET' }, 'a snapshot stays')
  setFlag('-i', 'snapshots/*')
  await repository.forget([id])
  setFlag('+i', 'data/*/*')
  await t.rejects(repository.prune(), { code: 'JGD_BACKUP_TARGET' }, 'its data stays')
  setFlag('-i', 'data/*/*')
  await repository.prune()
}

for (const programs of ['/usr/bin', await condaPrograms()]) {
  // By itself, restic 0.14 would need over seven minutes to give up.
  await t.test(`${programs}/restic: a connection breaks`, { timeout: 240_000 }, (t) =>
    breaksConnection(t, programs),
  )
  await t.test(`${programs}/restic: files cannot be deleted`, options, (t) =>
    keepsFiles(t, programs),
  )
}

await t.test('on a rack', options, async (t) => {
  const { rack, run } = await sites.startSite(t, 1)
  await rack.sh('n1', ['ln', '-s', `${await condaPrograms()}/restic`, '/usr/local/bin'])
  const target = `${sites.outsideDirectory(t)}/backups`
  await run(`cd $(mktemp -d); docker commit -c 'VOLUME /db/data' $(docker create busybox:jangada true) db:1
    echo 'services: { db: { image: "db:1", command: sleep 1d, init: true, volumes: ["db:/db"] } }' >compose.yaml
    echo 'volumes: { db: }' >>compose.yaml
    for name in shop staging; do jangada compose -p $name up; done
    jangada exec shop-db@1 -- sh -c 'echo yesterday >/db/orders'`)
  for (const command of [`add ${target} --keep-last 1 --keep-daily 0`, 'run', 'ls']) {
    const output = await run(`jangada backup ${command} 2>&1`)
    t.match(output, 'shop-db:/db/data', command)
    t.notMatch(output, 'complete')
  }
  await run('jangada backup restore --volume shop_db --as staging_db --existing replace')
  const read = 'until jangada exec staging-db@1 -- cat /db/orders; do sleep 1; done'
  t.equal(await run(read), 'yesterday\n')

  const locked = `chattr +i ${target}/snapshots/*; trap 'chattr -i ${target}/snapshots/*' EXIT`
  await t.rejects(run(`${locked}; jangada backup run`), /not removed/)
  t.match(await run('jangada backup ls 2>&1'), /not removed/)
  await run('until (jangada alerts || true) | grep JangadaBackupFailed; do sleep 1; done')
  await run('jangada backup run')
  t.equal(await run('jangada backup ls --no-legend --fields state'), 'limited\n')
})
