/**
 * The stories that `npm test -- --all` runs, one after the other, on one cluster of three hosts. A story runs the
 * commands of a documentation page (see `story.ts`).
 */
import type { Command } from './pages.ts'
import { inSections, type Story } from './story.ts'

const outsideSections =
  (...sections: readonly string[]) =>
  (command: Command): boolean =>
    !inSections(...sections)(command)

/** The stories that follow the tutorial take these labels and units for granted. */
const withExampleUnits = (story: Story): Story => ({
  ...story,
  prepare: `jangada machine label n1 disk=hdd zone=a; jangada machine label n2 disk=ssd
    jangada start examples/{web-cache,web,db-a,node-agent,hello@{1..2}}.service
    ${story.prepare ?? ''}`,
})

/** `long-stories.ts` runs the whole tutorial, with its updates and its own racks. */
const isOnHost = ({ text }: Command): boolean => !/^(npm|dist\/jangada-rack) /.test(text)

export const gettingStarted = {
  page: 'docs/tutorial/getting-started.md',
  selects: (command) => isOnHost(command) && inSections('Deploy', 'Clean up')(command),
  steps: {
    'curl -s 10.77.0.2': { prints: /^version 1$/m, retriesUntilSuccess: true },
    'jangada ps': { prints: /(web.* running .*\n[^]*){3}/ },
    'jangada compose logs': { prints: /version 1/ },
  },
} satisfies Story

export const firstUnits = {
  page: 'docs/tutorial/first-units.md',
  selects: isOnHost,
  steps: {
    'jangada logs': { prints: /greeter 1 runs on n\d/, retriesUntilSuccess: true },
    'jangada why': { prints: /requires role=training/ },
    'jangada status': { prints: /active \(running\)/, retriesUntilSuccess: true },
  },
} satisfies Story

const boot: readonly Story[] = [
  {
    page: 'docs/how-to/boot-addresses.md',
    steps: {
      'jangada boot lease free': {
        before: 'jangada boot lease reserve 52:54:00:00:00:01 10.77.0.150',
      },
    },
  },
  {
    page: 'docs/how-to/boot-profiles.md',
    selects: inSections('Profiles', 'Cloud-config'),
    steps: {
      'jangada boot profile show': {
        before: 'jangada machine label n3 gpu=yes',
        replace: { n7: 'n3' },
        prints: /boots with the profile gpu/,
      },
    },
  },
  { page: 'docs/explanation/boot-process.md', on: 'n3' },
]

const compose: Story = {
  page: 'docs/how-to/compose.md',
  steps: {
    'jangada compose ps': { prints: /store[^]*web/ },
    'sudo tar': {
      before: `mkdir -p ../../move/data; cd ../../move; echo rows >data/table
        echo 'services: { db: { image: busybox, volumes: ["./data:/var/lib/db"] } }' >compose.yaml
        sudo() { "$@"; }`,
    },
  },
}

const etcd: Story = {
  page: 'docs/reference/etcd.md',
  steps: {
    // The node opens its port a moment after the setting has changed.
    'etcdctl put': { retriesUntilSuccess: true },
    'etcdctl get': { prints: /hello/ },
    'export ETCDCTL_API=2': {
      before: `jangada cluster set etcd=local; unset ETCDCTL_{ENDPOINTS,CACERT,USER}
        eventually curl -sf 127.0.0.1:2379/version`,
    },
    'curl http': { prints: /aGVsbG8=/ },
    "curl 'http": {
      outputTrigger: 'etcdctl set /services/db 10.0.0.8:5432',
      prints: /"action":"set"/,
    },
  },
  cleanUp: 'etcdctl rm --recursive /services',
}

const fleet: Story = {
  page: 'docs/how-to/fleet.md',
  selects: ({ text }) => !/^(ssh|fleetctl) /.test(text),
  steps: { curl: { prints: /"primaryIP":"10\.77\.0\.2"/ } },
  cleanUp: 'jangada token rm fleetctl',
}

const hostUnits: Story = {
  page: 'docs/how-to/host-units.md',
  steps: { 'jangada logs': { prints: /10\.77\.0\.\d:80/, retriesUntilSuccess: true } },
  cleanUp: 'jangada destroy --no-block announce@1 web@1 backup.timer backup.service',
}

const kv: Story = {
  page: 'docs/reference/kv.md',
  steps: { 'jangada kv watch': { outputTrigger: 'jangada kv set app/x 1', prints: /app\/x/ } },
}

/** `long-stories.ts` runs the sections that need a pool. */
export const volumeArchives: Story = {
  page: 'docs/how-to/volumes.md',
  selects: inSections('Move a volume', 'Export and import a volume'),
  prepare: 'jangada start examples/db-a.service; jangada exec db-a -- touch /var/lib/db/table',
  steps: {
    'jangada volume move': { prints: /stood still for/ },
    'jangada volume export': { after: 'tar -t -f db.tar | grep table' },
    'jangada volume import': { after: 'jangada exec db-a -- ls /var/lib/db/table' },
  },
}

const operations: readonly Story[] = [
  { page: 'docs/how-to/maintenance.md' },
  { page: 'docs/how-to/snapshots.md' },
  {
    page: 'docs/how-to/troubleshooting.md',
    prepare: 'jangada start examples/{web-cache,web,node-agent}.service',
    steps: { 'jangada exec web': { answers: { '/ #': 'expr 40 + 2; exit' }, prints: /42/ } },
  },
  volumeArchives,
  {
    page: 'docs/how-to/audit.md',
    steps: { 'jangada cluster audit --follow': { outputTrigger: 'jangada kv set x 1' } },
  },
  {
    page: 'docs/how-to/certificates.md',
    // A file server stands in for the CA, because the setting only reads its directory.
    prepare: `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=test -keyout key.pem \\
        -out root.pem -addext 'subjectAltName=DNS:*.example.com,DNS:localhost'
      cp root.pem fullchain.pem; echo '{"newOrder": ""}' >directory
      openssl s_server -quiet -naccept 1 -accept 9443 -cert root.pem -key key.pem -WWW &>/dev/null </dev/null &`,
    steps: {
      'jangada cluster set acme-directory=https': {
        replace: { 'ca.internal': 'localhost:9443' },
        retriesUntilSuccess: true,
      },
    },
    cleanUp: 'jangada cluster set acme-directory= acme-email=',
  },
  {
    page: 'docs/how-to/secrets.md',
    prepare: 'echo secret >token.txt',
    steps: {
      'jangada secret set': { answers: { 'db-password': 'secret' } },
      'jangada secret registry login registry': {
        answers: { 'User name': 'ada', Password: 'secret' },
      },
    },
  },
]

const access: Story = {
  page: 'docs/how-to/access.md',
  steps: {
    'jangada token add alice': { saves: 'alice.token' },
    'echo TOKEN': {
      replace: { TOKEN: "$(grep -om1 'A1[.][0-9a-f.]*' alice.token)" },
      after: 'jangada ps && jangada context use local && jangada context rm shop',
    },
  },
}

const security: Story = {
  page: 'docs/explanation/security.md',
  steps: {
    'jangada machine label': { replace: { '68908c56': '$(cut -c 1-8 /etc/machine-id)' } },
  },
}

const api: Story = {
  page: 'docs/reference/api.md',
  steps: {
    'curl -s http': { after: 'jq -e .paths openapi.json' },
    'curl -s --unix-socket': { prints: /"name":"n2"/ },
    'curl -s -K': { prints: /"units":\[/ },
  },
}

const logs: Story = {
  page: 'docs/how-to/logs.md',
  steps: {
    "jangada logs 'hello@*'": { prints: /^hello-2 n\d \| hello 2: /m, retriesUntilSuccess: true },
  },
}

export const quickStories: readonly Story[] = [
  gettingStarted,
  firstUnits,
  withExampleUnits(compose),
  { page: 'docs/how-to/schedules.md' },
  { page: 'docs/explanation/placement.md' },
  {
    page: 'docs/how-to/autoscaling.md',
    selects: outsideSections('A number from a URL'),
    prepare: 'jangada start examples/hello@.service hello@{1..2}',
  },
  { page: 'docs/reference/command-line.md' },
  { page: 'docs/reference/metrics.md', prepare: 'jangada start examples/hello@.service hello@1' },
  logs,
  api,
  etcd,
  fleet,
  hostUnits,
  kv,
  ...boot,
  ...operations,
  access,
  security,
  {
    page: 'docs/how-to/doctor.md',
    steps: { 'jangada doctor': { prints: /checked 3 machines/, retriesUntilSuccess: true } },
  },
  {
    page: 'docs/how-to/addresses.md',
    steps: { curl: { prints: /"ok":true/, retriesUntilSuccess: true } },
  },
  { page: 'docs/how-to/alerts.md' },
  { page: 'docs/how-to/dashboard.md' },
  { page: 'docs/how-to/power.md' },
]
