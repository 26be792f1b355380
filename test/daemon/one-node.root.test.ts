/**
 * Runs the binary as a one-node cluster, with shells, pipes and disks that misbehave, and with workers that join. Each
 * test has namespaces of its own.
 */
import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import path from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'
import { imageFileNames, type ImageManifest } from '../../src/base/machines/image-manifest.ts'
import { documentedPorts } from '../docs/sockets.ts'

const binaryDirectory = path.join(import.meta.dirname, '../../dist')

t.setTimeout(300_000)

/**
 * `$node` is the process id of the node. The directory has a short path, because the length of a socket path is
 * limited.
 */
const startCluster = `
mount -t tmpfs tmpfs /var/log
cd /var/log
ip link set lo up
ip link add eth0 up type veth peer cable
ip address add 192.0.2.1/24 dev eth0
ip link set cable up
export JANGADA_ENDPOINT=unix://$PWD/run/api.sock
up='jangada daemon --state-dir state --socket run/api.sock --docker-socket none'
wait_for_node() { until jangada kv put ready yes &>/dev/null; do kill -0 $node || exit 0; sleep 0.1; done; }
jangada init --no-check --state-dir state --address 192.0.2.1 >/dev/null
$up $options >log & node=$!
wait_for_node
`

/** Resolves with the output of both streams. All processes end with the script. `options` are for `jangada daemon`. */
async function runBesideNode(script: string, options = ''): Promise<string> {
  const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  const { stdout } = await promisify(execFile)(
    'unshare',
    [...namespaces, 'bash', '-c', `exec 2>&1 ${startCluster}${script}`],
    {
      env: { PATH: `${binaryDirectory}:${process.env['PATH']}`, options },
      timeout: 120_000,
      killSignal: 'SIGKILL',
    },
  )
  return stdout
}

t.test(
  'a second node cannot use the state directory, even from another network namespace',
  async (t) => {
    const output = await runBesideNode(
      `unshare --net jangada daemon --state-dir state --socket other/api.sock; echo code $?
    kill -KILL $node; wait $node 2>/dev/null
    $up >log & node=$!
    wait_for_node; echo the lock ends with its process`,
    )
    t.match(output, /another node uses .*state \(JGD_CONFLICT\)\n.*\ncode 1\nthe lock ends/)
  },
)

t.test('a node whose log cannot be written keeps running, and can be stopped', async (t) => {
  const output = await runBesideNode(
    `kill $node; wait $node
    $up >/dev/full & node=$!
    wait_for_node; sleep 0.5; kill $node; wait $node; echo full disk: $?
    mkfifo pipe; cat pipe >/dev/null & reader=$!
    $up >pipe & node=$!
    wait_for_node; kill $reader $node; wait $node; echo closed pipe: $?`,
  )
  t.match(output, /full disk: 0\n[^]*closed pipe: 0\n/)
})

t.test('a command finishes its changes although nobody reads its output', async (t) => {
  const output = await runBesideNode(
    `for name in ann bob eve joe; do jangada token add $name >/dev/null; done
    jangada token rm ann bob eve | true
    echo tokens: $(jangada token ls --no-legend --fields name | grep '[a-z]')
    jangada status >/dev/full; echo code $?`,
  )
  t.match(output, /^tokens: joe\njangada: cannot write the output: ENOSPC.*\ncode 1\n$/)
})

t.test('a command that never ends by itself exits when its reader does', async (t) => {
  const output = await runBesideNode(
    `lease=$(jangada kv lease grant 1m)
    while sleep 0.2; do jangada kv put key value; jangada secret set key <log; jangada secret rm key; done &>/dev/null &
    for command in "kv lease keepalive $lease --every 1s" 'kv watch key' {events,'cluster audit'}' --follow'; do
      jangada $command | head -1 >/dev/null; echo codes \${PIPESTATUS[@]}
    done`,
  )
  t.equal(output, 'codes 0 0\n'.repeat(4))
})

t.test('a Compose project is restarted although nobody reads the progress', async (t) => {
  const output = await runBesideNode(
    `echo 'services: {web: {image: busybox}}' >compose.yaml
    jangada compose -p shop up --no-wait &>/dev/null
    jangada compose -p shop restart --no-wait 2>&1 | true; echo code \${PIPESTATUS[0]}
    jangada unit files --no-legend --fields dstate`,
  )
  t.match(output, /^code 0\n[^]*launched/)
})

t.test(
  'a node has only the documented ports, and limits the certificates of clients',
  async (t) => {
    const output = await runBesideNode(
      `jangada cluster set etcd=tls &>/dev/null
    until [ $(ss -Hlntu '( sport = 4001 or sport = 69 )' | wc -l) = 2 ]; do sleep 0.1; done
    token=$(jangada token add ann)
    cat state/machine-{key,cert}.pem >usual.pem
    (cat usual.pem; for _ in {1..30}; do cat state/ca.pem; done) >padded.pem
    for file in usual padded; do
      curl -so /dev/null -w '%{http_code} ' -u :$token --cert $file.pem --cacert state/ca.pem https://192.0.2.1:7381/v1/units
    done
    ss -Hlntu | awk '{ sub(/.*:/, "", $5); print $5 "/" $1 }'`,
      '--link eth0',
    )
    const [usual, padded, ...ports] = output.trim().split(/\s+/)
    t.same([usual, padded], ['200', '000'])
    t.same([...new Set(ports).difference(documentedPorts)], [])
    t.ok(ports.includes('7382/udp'))
  },
)

t.test('errors about an unusable directory suggest a next step', async (t) => {
  const output = await runBesideNode(
    `touch file; jangada cluster recover --state-dir file
    jangada daemon --state-dir $PWD/state; echo code $?
    mkdir gone; cd gone; rmdir ../gone; jangada status; true`,
  )
  t.match(output, /ENOTDIR \(JGD_STATE_DIR\)\nnext: give a directory/)
  t.match(output, /another node uses .* \(JGD_CONFLICT\)\nnext: stop it first.*\ncode 1/)
  t.match(output, /the working directory was deleted \(JGD_USAGE\)\nnext: cd/)
})

/** Each file of this image contains its own name. */
const manifest: ImageManifest = {
  format: 1,
  name: 'jangada',
  version: '1',
  kernel: '6.1',
  architecture: 'amd64',
  bootArguments: 'quiet',
  files: imageFileNames.map((name) => ({ name, sha256: hash('sha256', name), size: name.length })),
}

/** Connects the node to a switch, and imports an image. */
const prepareBoot = `
eventually() {
  until eval "$1" &>/dev/null; do
    ((SECONDS < 90)) || { echo never: $1; tail n?/log; exit; }
    sleep 0.1
  done
}
mount -t tmpfs tmpfs /run
# With ARP, the switch would answer for eth0, and its MAC address changes when it gets a new port.
ip link add switch up arp off type bridge; ip link set cable master switch
echo '${JSON.stringify(manifest)}' >manifest.json
for name in ${imageFileNames.join(' ')}; do printf $name >$name; done
tar --zstd -cf image manifest.json ${imageFileNames.join(' ')}
jangada boot image import image --sha256 $(sha256sum <image | cut -c-64) &>/dev/null
jangada boot subnet set 192.0.2.0/24 dhcp=full &>/dev/null
`

/**
 * Joins two workers: n2 with `--link`, and n3 as a netbooted machine with its state on a disk. Their process ids are
 * `$n2` and `$n3`.
 */
const joinWorkers = `${prepareBoot}
jangada token add --uses 2 | grep -om1 'J1[.][0-9a-f.]*' >token
echo jangada.sha256=$(printf %064d) jangada.image=$(printf %032d) jangada.binary=http://192.0.2.1/ >cmdline
for n in 2 3; do
  ip netns add n$n; mkdir n$n
  ip link add port$n up master switch type veth peer eth0 address 52:54:00:00:00:0$n netns n$n
  ip -n n$n -batch - <<<"link set lo up
    link set eth0 up
    address add 192.0.2.$n/24 dev eth0"
done
worker="$up --join 192.0.2.1 --token-file /var/log/token --log-level debug"
ip netns exec n2 sh -c "cd n2; exec $worker --name n2 --link eth0 >log" & n2=$!
ip netns exec n3 sh -c "mount --bind cmdline /proc/cmdline; mount -t tmpfs /dev/disk /mnt
  exec >n3/log; cd /mnt; exec $worker --name n3" & n3=$!
eventually '[ $(cat n?/log | grep -c "registered as ready\\|\\"up\\"") -ge 4 ]'
`

/** `boot_from ADDRESS` acts as a blank machine, and prints what it gets by DHCP, TFTP and HTTP. */
const blankMachine = `
ip netns add blank
ip link add port up master switch type veth peer eth0 address 52:54:00:00:00:09 netns blank
ip -n blank link set eth0 up
blank() { ip netns exec blank "$@"; }
boot_from() {
  ip -n blank address flush eth0
  eventually "blank busybox udhcpc -nqf -t 1 -T 1 -s /bin/true -V PXEClient -x 0x5d:0000 2>lease"
  grep -o 'obtained from [0-9.]*' lease
  ip -n blank address add $(grep -oP 'lease of \\K[0-9.]+' lease)/24 dev eth0
  blank busybox tftp -g -r undionly.kpxe $1 2>/dev/null && echo has the loader
  eventually "blank curl -f http://$1:7380/boot/script.ipxe?mac=52:54:00:00:00:09 | grep jangada.nonce= >script"
  url=$(grep -oP "/boot/[0-9a-f]{64}/vmlinuz[^ ]*" script | head -1)
  blank curl -sf "http://$1:7380$url" | cmp - vmlinuz && echo has the kernel
}
`

// Loading the API blocks the event loop, for seconds on a slow machine. At the first request, that paused the
// heartbeats, and the fencer killed healthy units.
t.test(
  'a restricted worker loads its API before any request, not while its units run',
  async (t) => {
    const output = await runBesideNode(
      `${joinWorkers}
    eventually 'grep listening n2/log | grep socket'
    grep 'API is loaded' n2/log | grep -oP '"listener":"\\K\\w+' || true`,
    )
    t.equal(output, 'plain\ntls\nsocket\n')
  },
)

t.test('running workers are voters and boot nodes while they have the right to vote', async (t) => {
  const output = await runBesideNode(
    `${joinWorkers}${blankMachine}
    eventually 'grep "network boot is not ready" n2/log'; grep -ho '"next":"[^"]*' n?/log | grep admit
    jangada cluster member promote n2 |& grep next

    jangada machine admit n2 --voter >/dev/null
    eventually 'grep "network boot is ready" n2/log'; boot_from 192.0.2.2

    serves_dhcp() { ip netns exec n2 ss -Hlun sport 67 | grep -q .; }
    serves_dhcp && jangada machine admit n2 --no-voter >/dev/null
    eventually '! serves_dhcp'; curl -s 192.0.2.2:7380/boot/script.ipxe | grep -o 'does not serve network boot'
    jangada machine admit n2 --voter >/dev/null; eventually serves_dhcp

    jangada machine admit n3 --voter >/dev/null
    eventually 'jangada cluster quorum | grep "3 voters"'
    eventually 'grep "network boot is ready" n3/log'
    kill $n2; wait $n2; eventually 'jangada kv put without n2'; boot_from 192.0.2.3`,
  )
  const bootFrom = (address: string) => [
    `obtained from ${address}`,
    'has the loader',
    'has the kernel',
  ]
  t.same(output.trimEnd().split('\n'), [
    '"next":"allow it to vote: jangada machine admit 6a616e676164616d6163525400000002 --voter',
    'next: allow it to vote: jangada machine admit 6a616e676164616d6163525400000002 --voter',
    ...bootFrom('192.0.2.2'),
    'does not serve network boot',
    ...bootFrom('192.0.2.3'),
  ])
})

t.test('a netbooted machine leaves no usable nonce to its containers', async (t) => {
  const output = await runBesideNode(
    `jangada cluster set admission=auto >/dev/null
    ${prepareBoot}${blankMachine}
    start() {
      mkdir -p $1; : >$1/log
      ip netns exec blank sh -c "mount --bind script /proc/cmdline; cd $1; exec $up --name $1 >log 2>&1" & pid=$!
    }
    wait_until_ready() { eventually 'grep \\"up\\" n1/log && jangada machines | grep "n1  *ready"'; }
    # While the machine is ready, the cluster refuses another key without spending the nonce.
    steal() { eventually 'start n0; wait $pid; grep JGD_NONCE_REUSED n0/log'; echo refused; }

    boot_from 192.0.2.1 >/dev/null
    # The cluster refuses the nonce on the command line, so the machine fetches a second one.
    sed -Ei 's/(jangada[.]nonce=[^ ]*[.])[0-9a-f]{8}/\\100000000/' script
    start n1; wait_until_ready
    echo $(grep -om1 JGD_NONCE_INVALID log), second enrolments: $(grep -c 'cannot invalidate' n1/log)
    echo further nonces: $(blank curl -s 192.0.2.1:7380/boot/script.ipxe?mac=52:54:00:00:00:09 | grep -c jangada.nonce=)
    kill $pid; wait $pid

    boot_from 192.0.2.1 >/dev/null
    start n1; wait_until_ready
    echo with a stored identity: $(steal)`,
    '--link eth0',
  )
  t.same(output.trimEnd().split('\n'), [
    'JGD_NONCE_INVALID, second enrolments: 0',
    'further nonces: 0',
    'with a stored identity: refused',
  ])
})
