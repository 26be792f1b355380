import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { writeTrial } from '../../src/node/upgrade/trial.ts'
import { directoryDisk } from '../../src/platform/files/disk.ts'
import { LoopDisk, restartInOwnMountNamespace, run } from '../support/loop-disk.ts'

restartInOwnMountNamespace(import.meta.filename)
t.setTimeout(300_000)

const binary = path.join(import.meta.dirname, '../../dist/jangada')
/** All processes in these namespaces end with their init process. */
const namespaceOptions = ['--net', '--pid', '--fork', '--kill-child']

/** Creates a cluster on a disk of its own. `status` starts its node, and returns what "jangada status" prints. */
function createCluster(t: Test) {
  const disk = new LoopDisk({ megabytes: 256 })
  const stateDirectory = path.join(disk.directory, 'state')
  const socket = path.join(disk.directory, '..', 'socket')
  const options = ['--state-dir', stateDirectory, '--address', '127.0.0.1']
  run(binary, 'init', '--no-check', ...options)
  const status = async (): Promise<string> => {
    const script = 'ip link set lo up && exec "$0" "$@"'
    const daemon = [binary, 'daemon', ...options, '--socket', socket]
    const node = spawn('unshare', [...namespaceOptions, 'sh', '-c', script, ...daemon], {
      stdio: ['ignore', 'ignore', 'pipe'],
    })
    let log = ''
    node.stderr.on('data', (chunk) => (log += String(chunk)))
    const closed = once(node, 'close')
    try {
      while (node.exitCode === null && !existsSync(socket)) await setTimeout(100)
      if (node.exitCode !== null) return `the node has ended: ${log.slice(-200)}`
      const endpoint = `unix://${socket}`
      return spawnSync(binary, ['status', '--endpoint', endpoint], { encoding: 'utf8' }).stderr
    } finally {
      node.kill('SIGKILL')
      await closed
    }
  }
  t.teardown(() => disk.remove())
  return { disk, stateDirectory, status }
}

const advice = /^jangada: no member answers: .*JGD_DISK_READ_ONLY.*\nnext: .*check the file system/

/**
 * A node restarts when its log fails. The next process then ended at a write that it does not need in order to start,
 * so nothing watched the machine's containers, and no command named the cause. After an error, ext4 even refuses to
 * sync a directory that has not changed.
 */
t.test('a node starts on a file system that has turned read-only after an error', async (t) => {
  const { disk, status } = createCluster(t)
  disk.abort()
  t.match(await status(), advice)
})

t.test('it also starts there after a reboot during an upgrade', async (t) => {
  const { disk, stateDirectory, status } = createCluster(t)
  const trial = { v: 1, sha256: '0'.repeat(64), attempt: 1, state: 'trial', bootId: 'x' } as const
  await writeTrial(directoryDisk(stateDirectory), trial)
  disk.abort()
  t.match(await status(), advice)
})
