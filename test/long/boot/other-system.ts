/**
 * A Debian live system is built from packages, packed into an image and imported. A profile (the boot settings for a
 * group of machines) selects the image for a machine without an operating system. The machine boots it over the network
 * and does not join the cluster.
 *
 *     npm run test:long -- other-system      (as root)
 */
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import type { BootsResponse } from '../../../src/node/api/response-schemas.ts'
import { runCommand } from '../../../src/platform/commands.ts'
import {
  copyOneFile,
  namesIn,
  readText,
  removeTree,
} from '../../../src/platform/files/file-tree.ts'
import { defaultCacheDirectory } from '../../../src/tools/image/build.ts'
import { StepCache } from '../../../src/tools/image/cache.ts'
import { packImage } from '../../../src/tools/image/pack.ts'
import { serialLog } from '../../../rack/blank.ts'
import { retryJangada } from '../../../rack/demo/expected-state.ts'
import { until } from '../../../rack/until.ts'
import { deps, startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(2_400_000)
const timeoutMs = 1_200_000
const packages = ['linux-image-amd64', 'live-boot', 'systemd-sysv', 'udev', 'iproute2']

/** Resolves with a directory that has `vmlinuz`, `initrd.img` and `filesystem.squashfs`. */
async function buildLiveSystem(): Promise<string> {
  const cache = new StepCache(defaultCacheDirectory, deps.clock, () => undefined)
  const [, codename = ''] =
    /^VERSION_CODENAME=(\w+)$/m.exec(await readText('/etc/os-release')) ?? []
  const step = await cache.step(
    'live',
    'a live system',
    [codename, packages],
    async (directory) => {
      const root = path.join(directory, 'root')
      const options = ['--mode=root', '--format=directory', '--variant=minbase']
      const include = `--include=${packages.join(',')}`
      await runCommand('mmdebstrap', [...options, include, codename, root], { timeoutMs })
      const boot = path.join(root, 'boot')
      for (const name of ['vmlinuz', 'initrd.img']) {
        const file = (await namesIn(boot)).find((fileName) => fileName.startsWith(`${name}-`)) ?? ''
        await copyOneFile(path.join(boot, file), path.join(directory, name))
      }
      const squash = [root, path.join(directory, 'filesystem.squashfs'), '-comp', 'zstd']
      await runCommand('mksquashfs', [...squash, '-e', 'boot', '-no-progress'], { timeoutMs })
      await removeTree(root)
    },
  )
  return step.directory
}

const live = await buildLiveSystem()
const rack = await startRack(t, { hosts: 1, blanks: 1, cluster: { bootLink: 'eth0' } })
const [blank] = rack.spec.blanks
if (blank === undefined) throw new Error('the rack has no blank machine')
const startedMs = rack.clock.monotonicMs()
const say = (what: string): void =>
  t.comment(`${((rack.clock.monotonicMs() - startedMs) / 1000).toFixed(1)} s: ${what}`)

await t.test('a machine boots a live system, as its profile says', async (t) => {
  const output = path.join(rack.spec.stateDir, 'debian.tar.zst')
  const { sha256 } = await packImage({
    name: 'debian',
    kernel: path.join(live, 'vmlinuz'),
    initramfs: path.join(live, 'initrd.img'),
    files: [path.join(live, 'filesystem.squashfs')],
    kernelArguments: 'boot=live fetch={{filesystem.squashfs}}',
    output,
  })
  await retryJangada(rack, 'n1', 'boot', 'image', 'import', output, '--sha256', sha256)
  const settings = [`match-mac=${blank.mac}`, 'image=debian']
  await retryJangada(rack, 'n1', 'boot', 'profile', 'set', 'workstation', ...settings)
  say('the image and the profile are ready')

  await rack.powerOnBlank(blank.name)
  await until(rack.clock, { what: 'the live system starts', timeoutMs, pollMs: 500 }, async () => {
    const text = await readFile(serialLog(rack.spec, blank.name), 'utf8').catch(() => '')
    return / login: /.test(text) || undefined
  })
  say('the live system has started')
  const response = await retryJangada(rack, 'n1', 'boots', '--json')
  const [boot] = (JSON.parse(response) as BootsResponse).boots
  t.match(boot, {
    mac: blank.mac,
    stage: 'has started debian, which does not join the cluster',
    problem: null,
  })
  for (const { text, beganMs, endedMs } of boot?.stages ?? []) {
    say(`${text} (${((endedMs ?? beganMs) - beganMs) / 1000} s)`)
  }
  const pending = await retryJangada(rack, 'n1', 'machines', '--pending', '--json')
  t.same(JSON.parse(pending), { machines: [], unregistered: [] })
})
