/**
 * Tests the commands of other programs that the documentation shows in sentences and tables: npm, Docker, systemd and
 * the tools of a host. `story.ts` explains what a story is.
 */
import { findDocumentedCommands, sudoOnBlank } from './situation-stories.ts'
import type { Story } from './story.ts'

/** The commands come from all pages. Here, `page` only names the working directory that the stories share. */
const page = 'docs/how-to/maintenance.md'
const image = 'busybox:jangada'

/** Returns a script that writes a unit file. The unit is pinned to the host that runs the script. */
const writeUnit = (name: string, command: string, fleetKey = ''): string =>
  `printf '%s\\n' '[Service]' 'ExecStart=${command}' '[X-Fleet]' MachineID=$(cat /etc/machine-id) ${fleetKey} >${name}.service`
const sleeper = (flags = ''): string => `/usr/bin/docker run --init ${flags} ${image} sleep 1d`
const hasStatus = (unit: string, text: string): string =>
  `eventually sh -c 'jangada status ${unit} | grep "${text}"'`
const startOverlay = `${writeUnit('shop', sleeper(), 'OverlayNetwork=shop:web')}; jangada start ./shop.service`

const inspection: Story = {
  page,
  commands: findDocumentedCommands(
    'ip addr',
    'ss -lnp',
    'ss -lunp',
    'dmesg',
    'systemctl status jangada',
    'systemctl cat UNIT',
    'nft list table ip jangada',
    'nft list table ip jangada-networks',
    'ip route show table 7380',
  ),
  steps: {
    'ip addr': { prints: /inet 10\.77\.0\..* eth0/ },
    'ss -lnp': { prints: /:7380 .*jangada/ },
    'ss -lunp': { prints: /:7382 .*jangada/ },
    'systemctl status': { prints: /active \(running\)/ },
    'systemctl cat': {
      before: `jangada cluster set host-units=on; ${writeUnit('idle', '/bin/sleep 1d')}; jangada start ./idle.service`,
      replace: { UNIT: 'idle.service' },
      prints: /^ExecStart=\/bin\/sleep 1d$/m,
    },
    nft: { before: startOverlay, prints: /chain /, retriesUntilSuccess: true },
    'ip route': { prints: /^[\d.]+\/\d+ /m, retriesUntilSuccess: true },
  },
  cleanUp: 'jangada destroy idle shop',
}

/** The pages show these commands as parts of unit files. */
const shell: Story = {
  page,
  commands: findDocumentedCommands(
    "sh -c 'echo $HOME ${USER:-nobody}'",
    'date +%%F',
    'env -i',
    'su -',
  ),
  steps: {
    // systemd replaces the specifier.
    date: { replace: { '%%': '%' }, prints: /^\d{4}-\d\d-\d\d$/m },
    su: { replace: { ' -': ' - <<<pwd' }, prints: /^\/root$/m },
  },
}

const certificates: Story = {
  page,
  commands: findDocumentedCommands('openssl x509 -in server.pem -noout -fingerprint -sha256'),
  steps: {
    'openssl x509': {
      before: 'jangada cluster ca show >server.pem',
      saves: 'fingerprint',
      after: `jangada cluster set "syslog=tls://127.0.0.1?sha256=$(cut -d = -f 2 fingerprint)"
        jangada cluster set syslog=off`,
    },
  },
}

const docker: Story = {
  page,
  commands: findDocumentedCommands(
    'docker run -p 8080:80',
    'docker port web',
    'docker inspect IMAGE || docker pull IMAGE',
    'docker system df',
    'docker rm -f web',
    'docker rm OTHER',
    'docker network create',
    'docker volume rm',
    'docker ps -aq --filter label=jangada.kind=unit | xargs -r docker rm -f',
  ),
  steps: {
    'docker run -p': { replace: { ':80': `:80 -d --name web ${image} sleep 1d` } },
    'docker port': { prints: /:8080$/m },
    'docker inspect': { replace: { 'IMAGE ': `${image} `, IMAGE: image } },
    'docker rm OTHER': { before: `docker create --name OTHER ${image} true` },
    'docker network': { replace: { create: 'create backend' } },
    'docker ps -aq': {
      before: `systemctl stop jangada; docker create --name stale --label jangada.kind=unit ${image} true`,
      after: 'systemctl start jangada; eventually jangada status; ! docker inspect stale',
    },
    'docker volume': { before: 'docker volume create old', replace: { ' rm': ' rm old' } },
  },
}

const startWithoutDisk = `jangada stop database; umount /data; jangada start --no-block database
  ${hasStatus('database', 'waits until /data is mounted')}`
const waitForDatabase = hasStatus('database', 'active (running)')

const missingDisk: Story = {
  page,
  commands: findDocumentedCommands(
    'mount /data',
    `sed -i 's#"/data"#"/"#g' /var/lib/jangada/data-mounts.json`,
  ),
  prepare: `mkfs.ext4 -q /run/data.img 16M; echo '/run/data.img /data ext4 loop,nofail' >/etc/fstab
    mkdir -p /data; mount /data
    ${writeUnit('database', sleeper('-v /data/db:/db'))}; jangada start ./database.service`,
  steps: {
    mount: { before: startWithoutDisk, after: waitForDatabase },
    sed: {
      before: startWithoutDisk,
      after: `${hasStatus('database', '/data/db was removed')}
        eventually jangada volume forget database.service:paths; ${waitForDatabase}`,
    },
  },
  cleanUp: 'jangada destroy database',
}

const hasDockerRules = "iptables -S | grep -e '-j DOCKER$'"
const setLiveRestore = (value: boolean): string =>
  `sed -i -E 's/("live-restore":)\\w+/\\1${value}/' /etc/docker/daemon.json`
const hasLiveRestore = (value: boolean): string =>
  `eventually sh -c 'docker info | grep "Live Restore Enabled: ${value}"'`

const services: Story = {
  page,
  commands: findDocumentedCommands(
    'iptables -F',
    'systemctl restart docker',
    'systemctl restart nftables',
    'systemctl start docker',
    'systemctl reload docker',
    'systemctl restart jangada',
    'systemctl stop jangada',
    'apt-get install wireguard-tools',
    'systemctl poweroff',
  ),
  steps: {
    iptables: { before: hasDockerRules, after: `! ${hasDockerRules}` },
    'systemctl restart docker': { after: hasDockerRules },
    'systemctl restart nftables': {
      before: 'cp nftables.service /lib/systemd/system; systemctl daemon-reload',
      after: `! ${hasDockerRules}`,
    },
    'systemctl start': { before: 'systemctl stop docker.socket docker', after: hasDockerRules },
    'systemctl reload': {
      before: `${setLiveRestore(false)}; systemctl reload docker; ${hasLiveRestore(false)}; ${setLiveRestore(true)}`,
      after: hasLiveRestore(true),
    },
    'systemctl restart jangada': { after: 'eventually jangada cluster quorum' },
    'systemctl stop': { after: '! systemctl is-active jangada' },
    'apt-get': {
      // Skip the recommended packages, which include a kernel.
      before: `cp wireguard-tools_*.deb /var/cache/apt/archives
        echo 'APT::Install-Recommends false;' >/etc/apt/apt.conf.d/no-recommends`,
      after: 'wg --version',
    },
  },
}

/** These stories need a cluster with a host n4. The last command powers n4 off. */
const onHost = [inspection, shell, certificates, docker, missingDisk, services].map(
  (story): Story => ({ ...story, on: 'n4' }),
)

/**
 * These stories need a netbooted virtual machine that has joined with a cloud-config. They cannot run on a host of the
 * test rack, which has no system image, and no clock or kernel of its own.
 */
const onBlank: readonly Story[] = [
  {
    page,
    commands: findDocumentedCommands(
      'journalctl -u jangada-cloud-config',
      'timedatectl set-ntp true',
      'wg show',
    ),
    prepare: `jangada cluster set host-units=on; ${sudoOnBlank}; ${startOverlay}
      journalctl() { sudo journalctl "$@"; }; timedatectl() { sudo timedatectl "$@"; }; wg() { sudo wg "$@"; }`,
    steps: {
      journalctl: { prints: /: 42$/m, retriesUntilSuccess: true },
      timedatectl: {
        // On an emulated machine, D-Bus may time out before systemd-timedated has started.
        before: 'eventually timedatectl set-ntp false',
        retriesUntilSuccess: true,
        after: 'timedatectl show | grep -w NTP=yes',
      },
      wg: { prints: /interface: jgd-wireguard/, retriesUntilSuccess: true },
    },
  },
]

/** These stories start the rack themselves. */
const npmScripts: readonly Story[] = [
  {
    page,
    commands: findDocumentedCommands(
      'npm run setup',
      'npm run generate',
      'npm run build:deb',
      'npm run build:image',
      'npm start -- --help',
    ),
    steps: {
      'npm run setup': { prints: /set-up: complete/ },
      'npm run build:deb': { after: 'dpkg-deb --info dist/jangada_*.deb' },
      'npm run build:image': { after: 'test -s dist/jangada-image.tar.zst' },
      'npm start -- --help': { prints: /--keep[^]*--no-blank/ },
    },
  },
]

export const programStories = { onHost, onBlank, npmScripts }
