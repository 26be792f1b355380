/**
 * A machine without an operating system boots the system image, joins, and applies the cloud-config of its boot
 * profile. Then the test logs in with an SSH key from the cloud-config.
 *
 *     npm run test:long -- cloud-config      (as root)
 */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { runCommand } from '../../../src/platform/commands.ts'
import { importImage } from '../../../rack/demo/blank-steps.ts'
import { hostNames, retryJangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(2_400_000)
const wait = { timeoutMs: 1_200_000, pollMs: 500 }

await runScript('build-image.mjs')
const cluster = { bootLink: 'eth0', admission: 'auto' } as const
// `slowdown` makes the clocks run slower. Without it, cloud-init exceeds its one-minute timeout on an emulated machine.
const rack = await startRack(t, { hosts: 1, blanks: 1, cluster, slowdown: 3 })
const [blank] = rack.spec.blanks
if (blank === undefined) throw new Error('the rack has no blank machine')
await importImage(rack, 'n1')

const startedMs = rack.clock.monotonicMs()
const say = (what: string): void =>
  t.comment(`${((rack.clock.monotonicMs() - startedMs) / 1000).toFixed(1)} s: ${what}`)

await t.test('a netbooted machine applies the cloud-config of its profile', async (t) => {
  const key = path.join(rack.spec.stateDir, 'ssh-key')
  await runCommand('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key], {
    timeoutMs: 60_000,
  })
  const file = path.join(rack.spec.stateDir, 'site.yaml')
  const text = `#cloud-config
users:
  - name: ada
    groups: [docker]
    shell: /bin/bash
    ssh_authorized_keys: ['${(await readFile(`${key}.pub`, 'utf8')).trim()}']
write_files:
  - path: /etc/site
    content: written
runcmd:
  - echo "and run" >> /etc/site
hostname: workshop
timezone: Europe/Berlin
ntp: {servers: [${rack.host('n1').address}]}
`
  await writeFile(file, text)
  await retryJangada(rack, 'n1', 'boot', 'profile', 'set', 'default', '--cloud-config', file)
  await rack.powerOnBlank(blank.name)
  const machine = await until(rack.clock, { what: 'the machine is ready', ...wait }, async () => {
    const { machines } = await statusOf(rack, 'n1')
    return machines.find(
      ({ name, status }) => status === 'ready' && !hostNames(rack).includes(name),
    )
  })
  say(`${machine.name} is ready`)
  t.equal(machine.name, 'workshop')

  const command =
    'cat /etc/site; readlink /etc/localtime; cat /etc/systemd/timesyncd.conf.d/*; id -nG; ' +
    'systemctl show -p ExecMainStartTimestampMonotonic -p ExecMainExitTimestampMonotonic jangada-cloud-config'
  const options = ['StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null', 'BatchMode=yes']
  const login = [
    '-i',
    key,
    ...options.flatMap((option) => ['-o', option]),
    `ada@${machine.address}`,
  ]
  const output = await until(rack.clock, { what: 'somebody logs in', ...wait }, async () => {
    const { code, stdout } = await rack.exec('n1', ['ssh', ...login, command])
    return code === 0 ? stdout : undefined
  })
  say(output)
  t.match(output, /^written\s*and run\n/)
  t.match(output, '/usr/share/zoneinfo/Europe/Berlin')
  t.match(output, `NTP=${rack.host('n1').address}`)
  t.match(output, /\bada\b.*\bdocker\b/)
})
