/**
 * The stories that `npm run test:long -- docs` runs. A story runs the commands of a documentation page (see
 * `story.ts`). `test/long/docs.ts` provides the rack (test cluster) that each list of stories needs.
 */
import path from 'node:path'
import { repository } from './pages.ts'
import { programStories } from './program-stories.ts'
import { firstUnits, gettingStarted, volumeArchives } from './quick-stories.ts'
import { shopStories } from './shop-stories.ts'
import {
  blankId,
  findDocumentedCommands,
  situationStories,
  sudoOnBlank,
} from './situation-stories.ts'
import { inSections, type Story } from './story.ts'

const openShell = { 'dist/jangada-rack exec': { answers: { 'root@n1': 'hostname; exit' } } }

/** Hosts share the directory in which their rack was started, and a story needs the whole repository. */
const startRack = {
  'dist/jangada-rack up': { replace: { 'dist/': `env -C ${repository} dist/` } },
}

/** These pages start the rack themselves. */
const demo: readonly Story[] = [
  {
    page: gettingStarted.page,
    steps: {
      ...openShell,
      ...gettingStarted.steps,
      'npm start': {
        prints: /127\.0\.0\.1:7380[^]*127\.0\.0\.1:8000/,
        after: 'curl -fs 127.0.0.1:7380/ >/dev/null && curl -fs 127.0.0.1:8000/ | grep started',
      },
      'VERSION=3': { prints: /health check fails/ },
      'curl -s 10.77.0.3': { prints: /^version 2$/m },
      'jangada compose rollback': { after: 'curl -s 10.77.0.1:8088 | grep -x "version 2"' },
      'jangada compose ps': {
        prints: /(web-\d +web +n[13] .*running[^]*){3}/,
        retriesUntilSuccess: true,
      },
      'jangada events': { prints: /n2.* lost/, retriesUntilSuccess: true },
    },
  },
  {
    page: 'docs/tutorial/first-boot.md',
    steps: {
      ...startRack,
      ...openShell,
      'jangada boots': { prints: /admission/, retriesUntilSuccess: true },
      'jangada machines --pending': { prints: /jangada-000101/ },
      'jangada machines': { prints: /jangada-000101 .*ready/, retriesUntilSuccess: true },
    },
  },
  { page: firstUnits.page, steps: { ...startRack, ...openShell, ...firstUnits.steps } },
]

const start: readonly Story[] = [{ page: 'README.md', selects: inSections('Two commands') }]

const release: readonly Story[] = [
  {
    page: 'docs/explanation/releases.md',
    // The new SSH key must not overwrite a key of the user.
    steps: {
      'ssh-keygen -t': {
        on: 'computer',
        replace: { '~/.ssh': '$PWD' },
        answers: { 'Enter passphrase': '', 'same passphrase': '' },
      },
      'npm run release': { replace: { '~/.ssh': '$PWD' } },
      echo: {
        on: 'computer',
        before: 'cp -rL dist/release .; cd release',
        replace: { 'AAAA…': `'$(cut -d ' ' -f 2 ../release_ed25519.pub)'` },
      },
      'ssh-keygen -Y': { on: 'computer', prints: /^Good "jangada-release" signature/ },
      sha256sum: { on: 'computer', prints: /^jangada: OK/m },
    },
  },
]

/** A host without Jangada gets it in each of the three ways. */
const packages: readonly Story[] = [
  {
    page: 'docs/how-to/install.md',
    steps: {
      'apt install': { after: 'jangada init' },
      'apt remove': { answers: { '[Y/n]': 'y' }, after: 'test ! -e /usr/bin/jangada' },
      install: { before: 'cp dist/jangada systemd/*.service .' },
      cp: { after: 'systemctl enable --now jangada; eventually jangada cluster quorum' },
      npm: {
        before: `npm_config_prefix=$PWD/npm PATH=${path.dirname(process.execPath)}:$PATH`,
        after: 'npm/bin/jangada --version',
      },
    },
  },
]

/** A cluster of three hosts, which were installed by hand, gets a boot node and is upgraded. */
const installation: readonly Story[] = [
  {
    page: 'docs/how-to/boot.md',
    selects: inSections('Set up the boot node'),
    steps: { systemctl: { after: 'eventually jangada cluster quorum' } },
  },
  {
    page: 'docs/how-to/upgrade.md',
    selects: inSections('Upgrade the binary'),
    // Appending bytes to the binary gives a different build with the same behaviour.
    prepare: `eventually sh -c 'jangada cluster quorum | grep "3 voters"'
      mkdir -p release; cp dist/jangada release; echo next >>release/jangada
      (cd release; sha256sum jangada >SHA256SUMS)`,
    steps: {
      'jangada cluster upgrade status': { after: 'cmp release/jangada /usr/local/bin/jangada' },
    },
  },
]

const loopDisk = (commands: string): string =>
  `truncate -s 1G /run/disk.img; disk=$(losetup --find --show /run/disk.img); ${commands}`

/** A virtual machine boots from the cluster that the `installation` stories set up. */
const blankMachine: readonly Story[] = [
  {
    page: 'docs/how-to/boot.md',
    selects: inSections('Admit the machines'),
    prepare: `until jangada machines --pending | grep 68908c56; do sleep 2; done
      key=$(jangada machines --pending --json | jq -r .machines[0].keyHash)`,
    steps: {
      'jangada boots': { prints: /52:54:00:12:34:56|jangada-123456/ },
      'jangada boots --follow': { interruptsAfterOutput: true },
      // These are alternatives to the first `admit`. The machine is no longer pending, so `admit` needs its full id.
      'jangada machine admit 68908c56 --': { replace: { '68908c56': blankId, HASH: '$key' } },
    },
    cleanUp: `until jangada machines | grep '68908c56.* ready'; do sleep 2; done`,
  },
  {
    page: 'docs/how-to/boot-disks.md',
    steps: {
      e2fsck: {
        before: loopDisk(`mkfs.ext4 -q -L JANGADA $disk
          mkdir -p /dev/disk/by-label; ln -s $disk /dev/disk/by-label/JANGADA; ln -s $disk /dev/DISK`),
        answers: {},
      },
      blkdiscard: { after: '[ -z "$(wipefs $disk)" ]; losetup --detach $disk' },
    },
  },
  { page: 'docs/how-to/upgrade.md', selects: inSections('Upgrade the system image') },
]

const hashOf = (file: string) => ({ HASH: `$(sha256sum ${file} | cut -c 1-64)` })

/** `npm run test:long -- arm64` builds these files, and runs the story. */
const arm64: readonly Story[] = [
  {
    page: 'docs/how-to/arm64.md',
    prepare: `mkdir -p release; ln -s "$PWD"/dist/jangada*-arm64* release
      (cd release; sha256sum jangada-arm64 >SHA256SUMS)`,
    replace: hashOf('release/jangada-image-arm64.tar.zst'),
  },
]

const images: readonly Story[] = [
  {
    page: 'docs/how-to/system-image.md',
    // The hosts of a rack cannot reach the Debian mirrors.
    steps: { jangada: { on: 'computer', before: 'PATH=$PWD/dist:$PATH' } },
  },
  {
    page: 'docs/how-to/boot-profiles.md',
    selects: inSections('Images', 'Other systems'),
    prepare: 'cp ../system-image/image.tar.zst .',
    steps: {
      'jangada boot image import image': { replace: hashOf('image.tar.zst') },
      'jangada boot image import debian': { replace: hashOf('debian.tar.zst') },
      // Fake Debian's live ISO with a file system that holds our own image's kernel and root image.
      mount: {
        before: `mkdir -p iso/live; tar -x -C iso/live -f image.tar.zst
          mv iso/live/{root,filesystem}.squashfs
          mkfs.ext4 -q -d iso debian-live-12-amd64-standard.iso 384M`,
      },
    },
    cleanUp: 'umount /mnt',
  },
]

const postgresql: readonly Story[] = [
  {
    page: 'docs/how-to/postgresql.md',
    prepare: 'cd examples/postgresql',
    steps: {
      'jangada exec postgres-1 -- patronictl -c /etc/patroni.yml list': {
        prints: /^(?=[^]*Leader)(?=[^]*Sync Standby)/,
        retriesUntilSuccess: true,
      },
      psql: {
        before: `source passwords; PGPASSWORD=$PATRONI_SUPERUSER_PASSWORD
          psql() { docker run --rm -it --network host -e PGPASSWORD -e PAGER=cat patroni:15 /usr/lib/postgresql/15/bin/psql "$@"; }`,
        answers: { 'postgres=#': 'SELECT 6 * 7; \\q' },
        prints: /42/,
      },
      'jangada exec postgres-1 -- patronictl -c /etc/patroni.yml switchover': {
        prints: /Successfully switched over/,
      },
    },
  },
]

const listsUnit = /^hello@1\.service\s.*\sactive\s+running/m

const fleet: readonly Story[] = [
  {
    page: 'docs/how-to/fleet.md',
    prepare: `jangada start examples/hello@.service hello@1
      ssh-keygen -q -N '' -t ed25519 -f key; cp key.pub authorized_keys
      id sshd || useradd --system sshd; mkdir -p /run/sshd; usermod -p '*' root
      LD_LIBRARY_PATH=$(echo openssh/usr/lib/*-linux-gnu) $PWD/openssh/usr/sbin/sshd -r -f /dev/null -h $PWD/key \\
        -o StrictModes=no -o AuthorizedKeysFile=$PWD/authorized_keys`,
    steps: {
      fleetctl: { prints: listsUnit },
      'fleetctl --endpoint=unix:///tmp': { on: 'n2', prints: listsUnit },
      ssh: {
        on: 'n2',
        before: `eval $(ssh-agent); ssh-add key; ssh-keyscan 10.77.0.1 >/etc/ssh/ssh_known_hosts`,
        after: 'eventually curl -sf --unix-socket /tmp/jangada.sock http://node/fleet/v1/state',
      },
    },
  },
]

const jobs: readonly Story[] = [
  {
    page: 'docs/how-to/jobs.md',
    steps: {
      'jangada run busybox': { prints: /^hello\n$/ },
      'echo one two': { prints: /^2\n$/ },
      'jangada job show': { prints: /row 2 \(NAME=Lee, Bo AGE=17\) failed on n\d: exit code 1/ },
      'jangada job results greet': { prints: /^2,"Lee, Bo",17,failed,1,n\d,.*"Hello, Lee, Bo"/m },
      'jangada job results greet >': { after: 'grep -q Cy results.csv' },
      'jangada job results greet --format': { prints: /"text":"Hello, Cy\\n"/ },
      cat: { prints: /Hello, Ann/ },
      'jangada job results maths': { prints: /^3,3,done,.*,9,$/m },
    },
  },
]

const loadTest: readonly Story[] = [
  {
    page: 'docs/how-to/load-testing.md',
    selects: inSections('Run it'),
    // Two simulated people with short visits are enough to test the commands. `npm run test:long -- load-test` runs the
    // full load test.
    prepare: `cd examples/load-test; sed -i '4,$d; s/,100$/,1/' people.csv; PATH=${path.dirname(process.execPath)}:$PATH`,
    steps: { 'node report/main.js': { prints: /all +2 +2 /, after: 'test -s people.svg' } },
  },
]

const kernelLimits: readonly Story[] = [
  {
    page: 'docs/how-to/load-testing.md',
    selects: inSections('Limits of one machine'),
    // The system image has these limits already, so first restore the kernel's defaults.
    prepare: `jangada cluster set host-units=on; ${sudoOnBlank}
      sudo "echo '$(cat 60-load-test.conf)' >60-load-test.conf; rm /etc/sysctl.d/50-jangada.conf
        sysctl fs.inotify.max_user_instances=128 kernel.pid_max=32768
        sysctl net.ipv4.neigh.default.gc_thresh2=512 net.ipv4.neigh.default.gc_thresh3=1024"`,
    steps: {
      'sudo sysctl': { after: `sudo '[ "$(sysctl -a 2>&1 | grep -cxFf 60-load-test.conf)" = 4 ]'` },
    },
  },
]

const autoscaling: readonly Story[] = [
  {
    page: 'docs/how-to/autoscaling.md',
    selects: inSections('A number from a URL'),
    // Prometheus scrapes two queues with 250 messages in all.
    prepare: `cp examples/hello@.service worker@.service; jangada submit worker@.service
      mkdir www; printf '%s\\n' 'queue_messages{queue="a"} 150' 'queue_messages{queue="b"} 100' >www/metrics
      busybox httpd -p 9100 -h www
      echo 'scrape_configs: [{ job_name: queues, scrape_interval: 1s, static_configs: [{ targets: ["n1:9100"] }] }]' >prometheus.yml
      prometheus/usr/bin/prometheus --config.file prometheus.yml &
      eventually sh -c 'curl -s 127.0.0.1:9090/api/v1/query?query=queue_messages | grep 150'`,
    steps: {
      jangada: {
        after: `eventually sh -c 'jangada units | grep -c "worker@.* running" | grep -x 3'`,
      },
    },
  },
]

const standbyCopies: readonly Story[] = [
  volumeArchives,
  {
    page: 'docs/how-to/volumes.md',
    selects: inSections('Keep standby copies'),
    steps: { 'jangada volumes': { prints: /\(\d+s old\)/, retriesUntilSuccess: true } },
    cleanUp: `jangada volumes | grep -q '^shop_pgdata  *n2' || jangada volume move shop_pgdata n2
      eventually sh -c 'jangada volumes | grep "s old"'`,
  },
]

/** n2 has lost its power. */
const failover: readonly Story[] = [
  {
    page: 'docs/how-to/volumes.md',
    commands: findDocumentedCommands('jangada volume failover NAME'),
    prepare: `eventually sh -c 'jangada volumes | grep "^shop_pgdata.* lost"'`,
    // The database is not fenced, so the command names the next step.
    steps: { jangada: { replace: { NAME: 'shop_pgdata' }, exitCode: 1, prints: /--owner-is-off/ } },
  },
  {
    page: 'docs/how-to/volumes.md',
    selects: inSections('Fail over'),
    steps: { jangada: { answers: { 'Continue?': 'y' }, prints: /has lost the writes after/ } },
  },
]

/** The test starts the servers. `servers.sh` has the keys for S3, and the URL for SFTP. */
const backup: readonly Story[] = [
  {
    page: 'docs/how-to/backup.md',
    prepare: `source servers.sh; echo secret >passphrase.txt; cp sftp/key .
      echo 'services: { db: { image: "busybox:jangada", command: sleep 1d, init: true, volumes: ["db:/db"] } }
      volumes: { db: }' | sed 's/^ *//' >compose.yaml
      jangada compose -p shop up; jangada exec shop-db@1 -- touch /db/saved`,
    steps: {
      'jangada backup add /': {
        answers: { 'passphrase (not': 'secret', 'passphrase again': 'secret' },
        prints: /stops shop-db-1 for about/,
      },
      'jangada backup restore --volume shop_db --as': { prints: /staging_db: restored/ },
      'jangada backup restore --volume shop_db --existing': {
        before: 'eventually jangada exec shop-db@1 -- rm /db/saved',
        after: 'eventually jangada exec shop-db@1 -- ls /db/saved',
      },
      'jangada backup restore /': {
        before: 'jangada compose -p shop down; jangada volume forget shop_db',
        after: 'eventually jangada exec shop-db@1 -- ls /db/saved',
      },
      mkdir: { after: 'ls db/saved' },
      'export AWS': { replace: { '=KEY': '=$keyId', '=SECRET': '=$secretKey' } },
      'jangada backup add s3': {
        before: 'eventually curl -q -s 10.77.0.1:8333',
        replace: { 'https://s3.example.com': 'http://10.77.0.1:8333' },
      },
      'ssh-keyscan': { replace: { 'vault.example.com': '-p 2222 10.77.0.1' } },
      'jangada backup add sftp': { replace: { 'sftp://backup@vault.example.com/srv': '$sftp' } },
    },
  },
]

export const longStories = {
  standbyCopies,
  failover,
  backup,
  ...shopStories,
  fleet,
  jobs,
  autoscaling,
  kernelLimits,
  ...situationStories,
  ...programStories,
  loadTest,
  start,
  demo,
  release,
  packages,
  installation,
  blankMachine,
  images,
  arm64,
  postgresql,
}
