/**
 * The node works as a service with the hardening of `jangada.service`: real systemd starts it beside a real
 * engine. A second service, `probe`, has the same hardening and checks which operations the hardening allows.
 */
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import type { ChecksResponse } from '../../src/node/api/cluster/checks.ts'
import type { MachinesResponse } from '../../src/node/api/response-schemas.ts'
import { runSystemd } from '../support/systemd.ts'

const repository = path.resolve(import.meta.dirname, '../..')
const nodeJs = path.join('/jangada', path.relative(repository, process.execPath))
const service = await readFile(path.join(repository, 'systemd/jangada.service'), 'utf8')
/** The engine and the node start within seconds, but take longer on a busy computer. */
const timeoutMs = 240_000
t.setTimeout(2 * timeoutMs)

/** This port is in the kernel's ephemeral range, so the agent must reserve it. */
const publishedPort = 45_123

const dockerd =
  '/usr/sbin/dockerd --log-level error --live-restore --exec-opt native.cgroupdriver=cgroupfs'

const engineService = (command: string): string => `[Unit]
DefaultDependencies=no
[Service]
Type=notify
ExecStart=${command}
StandardOutput=append:/out/engine
StandardError=append:/out/engine
Delegate=yes
KillMode=process
`

/** Operations that the node needs, and operations that the hardening refuses. */
const operations = {
  works: {
    'reading the firewall rules': 'iptables -w 3 -t nat -S PREROUTING',
    'raising the priority': 'renice -n -14 $$',
    'reading the mounts of process 1': 'cat /proc/1/mountinfo',
    'listing the devices of process 1': 'ls /proc/1/root/dev/',
    "writing to the engine's disk": 'touch /var/lib/docker/trial',
    'switching forwarding on': 'echo 1 >/proc/sys/net/ipv4/conf/all/forwarding',
    'reserving a port': 'echo 45000 >/proc/sys/net/ipv4/ip_local_reserved_ports',
  },
  fails: {
    mounting: 'mount -t tmpfs tmpfs /mnt',
    'creating a namespace': 'unshare --mount true',
    'changing another kernel setting': 'echo 0 >/proc/sys/net/ipv4/ip_forward',
    'writing to /etc': 'touch /etc/trial',
    'changing the host name': 'hostname other',
    'creating a device': 'mknod /run/device b 7 0',
    'creating a set-user-ID program': 'touch /run/program && chmod u+s /run/program',
  },
}
const commands = Object.values(operations).flatMap((group) => Object.entries(group))
const probe = commands
  .map(
    ([what, command]) =>
      `if (${command}) >&2; then echo "${what}: works"; else echo "${what}: fails"; fi`,
  )
  .join('\n')

const script = `set -e
# Waits for a condition for about a minute. The assertions report a condition that is never met.
eventually() { for _ in $(seq 300); do if eval "$1"; then break; fi; sleep 0.2; done; }
web='--filter label=jangada.unit=web.service'
once='--filter label=jangada.unit=once.service'
rm /usr/local/bin/docker
cp /jangada/dist/jangada /usr/local/bin/jangada
mkdir -p /etc/alternatives /var/lib/docker /mnt /run/lock
ln -s /run /var/run
echo 'root:x:0:0:root:/root:/bin/sh' >/etc/passwd
for name in iptables ip6tables; do
  for tool in '' -save -restore; do ln -s /usr/sbin/$name-nft$tool /etc/alternatives/$name$tool; done
done
ln -s pts/ptmx /dev/ptmx
ip link set lo up
ip link add eth0 address 52:54:00:78:00:01 type veth peer name cable
ip link set cable up
ip address add 10.78.0.1/24 dev eth0
ip link set eth0 up
jangada init 2>/out/init-without-engine || ls /var/lib >/out/after-refusal
systemctl start containerd docker
${nodeJs} /units/load-image.ts
systemctl start probe
jangada init >/out/init
until jangada machines | grep -q ready; do sleep 0.2; done
printf %s hunter2 | jangada secret set key
jangada start /units/web.service /units/once.service
docker exec $(docker ps --quiet $web) cat /run/secrets/key >/out/secret
eventually 'tee /out/reserved-ports </proc/sys/net/ipv4/ip_local_reserved_ports | grep ${publishedPort}'
eventually 'jangada machines --json >/out/machines && ${nodeJs} /units/is-healthy.ts'
eventually 'ss -lun >/out/sockets && grep ":67 " /out/sockets && grep ":69 " /out/sockets'
jangada doctor --json --bundle /out/bundle >/out/doctor || true
ps -o ni= -p "$(systemctl show --property MainPID --value jangada)" >/out/priority
docker ps --quiet $web >/out/container
systemctl kill --signal KILL --kill-who main jangada
until jangada machines | grep -q ready; do sleep 0.2; done
docker ps --quiet $web >/out/container-after-crash
cp /usr/local/bin/jangada /tmp/next
echo next >>/tmp/next
next=$(sha256sum /tmp/next | cut -c 1-64)
jangada cluster upgrade /tmp/next --sha256 $next --interval 0s --yes >/out/upgrade
sha256sum /tmp/next "/proc/$(systemctl show --property MainPID --value jangada)/exe" >/out/binaries
docker ps --quiet $web >/out/container-after-upgrade
# The fencer of the old process kills once.service if the node restarts too late. Then the unit starts again.
until [ -n "$(docker ps --quiet $once)" ]; do sleep 0.2; done
systemctl stop jangada
until [ -z "$(docker ps --quiet $once)" ]; do sleep 0.2; done
docker ps --all --format '{{.Status}}' $once >/out/fenced
docker ps --quiet $web >/out/container-after-stop
`

const loadImage = `import { loadImage } from '/jangada/rack/host/engine.ts'
import { buildBusyboxImage } from '/jangada/rack/lifecycle/images.ts'
await loadImage(1, await buildBusyboxImage('/tmp'))
`

const isHealthy = `import { readFileSync } from 'node:fs'
import { withoutLoadConditions } from '/jangada/test/support/host-conditions.ts'
const [{ status, conditions, units }] = JSON.parse(readFileSync('/out/machines', 'utf8')).machines
process.exit(status === 'ready' && withoutLoadConditions(conditions).length === 0 && units === 2 ? 0 : 1)
`

/** The container runs as a non-root user, and that user owns the secret file. */
const secretFlags = '--user 1001 --secret key,uid=1001,mode=0400'
const web = `[Service]
ExecStart=/usr/bin/docker run --pull never -p ${publishedPort}:80 ${secretFlags} busybox:jangada sleep 1000
`
const fencedUnit = `[Service]
ExecStart=/usr/bin/docker run --pull never busybox:jangada sleep 1000
[X-Fleet]
Fencing=stop
FencingTimeout=2s
`

/** Adapts a service to the test environment, which has no other units and no journal. */
const dropIn = (settings: string): string => `[Unit]
DefaultDependencies=no
[Service]
StandardOutput=append:/out/%p
StandardError=append:/out/%p-errors
${settings}
`

const serviceFiles = new Map([
  ['containerd.service', engineService('/usr/bin/containerd --log-level error')],
  ['docker.service', engineService(dockerd)],
  ['jangada.service', service],
  ['jangada.service.d/test.conf', dropIn('Environment="JANGADA_OPTIONS=--link eth0"')],
  ['probe.service', service],
  [
    'probe.service.d/test.conf',
    dropIn('Type=oneshot\nRestart=no\nExecStart=\nExecStart=/bin/sh /units/probe.sh'),
  ],
  ['probe.sh', probe],
  ['load-image.ts', loadImage],
  ['is-healthy.ts', isHealthy],
  ['web.service', web],
  ['once.service', fencedUnit],
])

t.test('the node works as a hardened service', async (t) => {
  const results = await runSystemd({
    repository,
    hasControllers: true,
    timeoutMs,
    files: serviceFiles,
    script,
  })
  const linesOf = (name: string): readonly string[] =>
    (results.get(name) ?? '').split('\n').filter((line) => line !== '')

  const expected = Object.entries(operations).flatMap(([outcome, group]) =>
    Object.keys(group).map((what) => `${what}: ${outcome}`),
  )
  t.same(linesOf('probe'), expected, 'only the needed operations work')
  t.match(results.get('init-without-engine'), /error: Docker does not answer.*JGD_CHECK_FAILED/s)
  t.notMatch(linesOf('after-refusal').join(), 'jangada', 'a refused `init` changes nothing')
  const { findings, checked } = JSON.parse(results.get('doctor') ?? '') as ChecksResponse
  t.match(checked, [{ engine: /^\d/ }], 'the hardened node can inspect its machine')
  t.same(
    findings.filter(({ severity }) => severity === 'error'),
    [],
  )
  t.match(results.get('bundle'), /web\.service.*jangada_raft_term/s)
  t.notMatch(results.get('bundle'), /hunter2|"error": "JGD/)
  t.match(results.get('init'), /\| jangada join 10\.78\.0\.1\n/, '`init` starts the service')
  const { machines } = JSON.parse(results.get('machines') ?? '') as MachinesResponse
  t.match(machines, [{ status: 'ready', conditions: [], units: 2 }])
  t.match(results.get('sockets'), /:67 /, 'the node answers DHCP')
  t.match(results.get('sockets'), /:69 /, 'the node answers TFTP')
  t.match(results.get('reserved-ports'), String(publishedPort))
  t.equal(results.get('secret'), 'hunter2', 'a non-root container reads its secret')
  t.match(results.get('priority'), /^\s*-14$/m, 'the node has a higher priority than containers')
  const [container = ''] = linesOf('container')
  t.not(container, '', 'a unit runs')
  t.same(linesOf('container-after-crash'), [container], 'containers survive a crash of the node')
  t.match(results.get('upgrade'), /is complete/, 'the node can replace its binary')
  t.equal(new Set(linesOf('binaries').map((line) => line.slice(0, 64))).size, 1)
  t.same(linesOf('container-after-upgrade'), [container], 'containers survive an upgrade')
  t.same(linesOf('container-after-stop'), [container], 'containers survive a stop of the node')
  t.match(
    results.get('fenced'),
    /^Exited \(137\)/m,
    'the fencer kills the container of once.service',
  )
})
