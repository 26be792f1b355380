/**
 * Runs the binary as a one-node cluster, with shells, pipes and disks that misbehave. Each test has namespaces of its
 * own.
 */
import { execFile } from 'node:child_process'
import path from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'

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
up='jangada up --state-dir state --socket run/api.sock --docker-socket none'
wait_for_node() { until jangada kv put ready yes &>/dev/null; do kill -0 $node || exit 0; sleep 0.1; done; }
jangada init --state-dir state --address 192.0.2.1 >/dev/null
$up >log & node=$!
wait_for_node
`

/** Resolves with the output of both streams. All processes end with the script. */
async function runBesideNode(script: string): Promise<string> {
  const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  const { stdout } = await promisify(execFile)(
    'unshare',
    [...namespaces, 'bash', '-c', `exec 2>&1 ${startCluster}${script}`],
    {
      env: { PATH: `${binaryDirectory}:${process.env['PATH']}` },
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
      `unshare --net jangada up --state-dir state --socket other/api.sock; echo code $?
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
    `for name in ann bob eve joe; do jangada user add $name >/dev/null; done
    jangada user rm ann bob eve | true
    echo users: $(jangada user ls --no-legend --fields name)
    jangada status >/dev/full; echo code $?`,
  )
  t.match(output, /^users: joe\njangada: cannot write the output: ENOSPC.*\ncode 1\n$/)
})

t.test('a command that never ends by itself exits when its reader does', async (t) => {
  const output = await runBesideNode(
    `lease=$(jangada kv lease grant 1m)
    while sleep 0.2; do jangada kv put key value; jangada secret set key <log; jangada secret rm key; done &>/dev/null &
    for command in "kv lease keepalive $lease --every 1s" 'kv watch key' {events,audit}' --follow'; do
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
    jangada unit-files --no-legend --fields dstate`,
  )
  t.match(output, /^code 0\n[^]*launched/)
})

t.test('a user keeps the old certificate if the disk has no space for the new one', async (t) => {
  const output = await runBesideNode(
    `jangada user add ann >/dev/null
    mkdir full; mount -t tmpfs -o size=4k tmpfs full; echo >full/other
    jangada user add ann --replace --out full/ann.pem
    ls full
    jangada kv get ready --endpoint https://192.0.2.1 --cert-file ann.pem`,
  )
  t.match(output, /cannot create full\/ann.pem: ENOSPC.*\n.*\nother\nyes/)
})

t.test('errors about an unusable directory suggest a next step', async (t) => {
  const output = await runBesideNode(
    `touch file; jangada recover --state-dir file
    mkdir gone; cd gone; rmdir ../gone; jangada status; true`,
  )
  t.match(output, /ENOTDIR \(JGD_STATE_DIR\)\nnext: give a directory/)
  t.match(output, /the working directory was deleted \(JGD_USAGE\)\nnext: cd/)
})
