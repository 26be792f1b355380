/**
 * Tests the inline commands of the documentation that need a special situation: a new, failed or upgrading machine, or
 * a rack of their own. `inline-story.ts` tests the other inline commands. `story.ts` explains what a story is.
 */
import { account } from '../support/bmc/machine.ts'
import { type Command, readPage, userPages } from './pages.ts'
import type { Story } from './story.ts'

const inlineCommands = userPages
  .map(readPage)
  .flatMap((each) => [...each.inlineCommands, ...each.otherCommands])

/** The commands with exactly these texts, in this order. Throws if a text is no longer on any page. */
export const findDocumentedCommands = (...texts: readonly string[]): Command[] =>
  texts.map((text) => {
    const command = inlineCommands.find((each) => each.text === text)
    if (command === undefined) throw new Error(`no page shows "${text}": remove it from its story`)
    return command
  })

/** The commands come from all pages. Here, `page` only names the working directory that the stories share. */
const page = 'docs/README.md'
export const install =
  'install dist/jangada /usr/local/bin/; cp systemd/*.service /etc/systemd/system/'
/** The blank machine that the pages use as their example. */
export const blank = { mac: '52:54:00:12:34:56', uuid: '68908c56-0000-4000-8000-000000000001' }
export const blankId = blank.uuid.replaceAll('-', '')

/**
 * Commands with `sudo` must not change the developer's kernel, which the rack's hosts share. So this fake `sudo` runs
 * them in the virtual machine, as a host unit.
 */
export const sudoOnBlank = `sudo() {
  local unit=sudo-$RANDOM.service script=$(echo "cd /root; $*" | base64 -w 0)
  printf '%s\\n' '[Service]' Type=oneshot RemainAfterExit=yes \\
    "ExecStart=/bin/sh -c 'echo $script | base64 -d | sh -e && echo succeeded || echo failed'" \\
    '[X-Fleet]' MachineID=${blankId} >$unit
  jangada start --no-block ./$unit
  eventually sh -c "jangada logs -n 100 $unit >$unit.log; grep -qE '(succeeded|failed)$' $unit.log" 2>/dev/null
  cat $unit.log; grep -q 'succeeded$' $unit.log
}`

const wipeStateDirectory = 'find /var/lib/jangada -mindepth 1 -delete'
/** The node prints its log to standard error. */
const inForeground = { replace: { ' up': ' up 2>&1' }, interruptsAfterOutput: true } as const

const apiTokenPattern = /A1\./
/** For `grep`. */
const joinTokenPattern = 'J1[.][^[:space:]]*'

const firstMachine: Story = {
  page,
  commands: findDocumentedCommands(
    'jangada init --voters 5',
    'jangada init --admission POLICY',
    'jangada init',
    'jangada machine accept-hardware',
    'jangada daemon',
    'jangada daemon --link eth0',
  ),
  prepare: install,
  replace: { POLICY: 'sticky' },
  steps: {
    'jangada init': {
      before: wipeStateDirectory,
      prints: apiTokenPattern,
      after: 'systemctl stop jangada',
    },
    'jangada daemon': inForeground,
  },
  cleanUp: `systemctl start jangada; eventually jangada cluster quorum
    jangada token add --voter --uses 9 | grep -om1 '${joinTokenPattern}' >token`,
}

/** A host of a rack would stay off. So a unit that must not stop holds up the reboot of the only machine. */
const reboot: Story = {
  page,
  commands: findDocumentedCommands(
    'jangada machine reboot --all',
    'jangada machine reboot --resume',
    'jangada machine reboot --cancel',
    'jangada machine reboot',
  ),
  prepare: `printf '%s\\n' '[Service]' 'ExecStart=/usr/bin/docker run --init busybox:jangada sleep 1d' \\
    '[X-Fleet]' MinAvailable=1 >needed.service
    jangada start ./needed.service`,
  replace: { '--all': '--all --no-block', '--resume': '--resume --no-block' },
  steps: { 'jangada machine reboot --cancel': { prints: /was cancelled/ } },
  cleanUp: 'jangada destroy needed',
}

/** A script that joins a host to the cluster as a new machine. */
const join = `systemctl stop jangada || true; ${wipeStateDirectory}; ${install}; systemctl daemon-reload
  jangada join 10.77.0.1 --token-file token
  eventually sh -c 'jangada machines | grep "$(hostname).* ready"'`

const waitForThreeVoters = `eventually sh -c 'jangada cluster quorum | grep "3 voters"'`

const onNewMachine = { on: 'n2', before: `${join}; cp /etc/machine-id n2.id` }

const secondMachine: Story = {
  page,
  commands: findDocumentedCommands(
    'jangada machine power on MACHINE',
    'jangada machine rm n2',
    'jangada machine admit ID',
    'jangada machine rm n2 --force',
    'jangada machine admit MACHINE',
    'jangada machine admit MACHINE --voter',
  ),
  // Here the machine is already powered on and admitted. `long-stories.ts` tests admitting a pending machine.
  replace: { ID: '$(cat n2.id)', MACHINE: '$(cat n2.id)' },
  steps: {
    'jangada machine power': { ...onNewMachine, prints: /is on/ },
    'jangada machine admit': onNewMachine,
    'jangada machine admit MACHINE --voter': { on: 'n2', prints: /admitted, and may vote/ },
    'jangada machine rm': { prints: /n2 has left/ },
  },
}

const upgrade: Story = {
  page,
  commands: findDocumentedCommands(
    'jangada cluster upgrade FILE',
    'jangada cluster upgrade pause',
    'jangada cluster upgrade status',
    'jangada cluster upgrade resume',
    'jangada cluster upgrade back',
    'jangada cluster upgrade accept',
  ),
  // Appending bytes to the binary gives a different build with the same behaviour.
  prepare: `mkdir -p release; cp dist/jangada release; echo next >>release/jangada
    (cd release; sha256sum jangada >SHA256SUMS)`,
  steps: {
    'jangada cluster upgrade FILE': {
      on: 'n3',
      before: `${join}; ${waitForThreeVoters}`,
      replace: { FILE: 'release/jangada' },
    },
    'jangada cluster upgrade pause': {
      before: 'jangada cluster upgrade release/jangada --yes --no-block --interval 1s',
      retriesUntilSuccess: true,
    },
    'jangada cluster upgrade status': { prints: /paused/, retriesUntilSuccess: true },
    'jangada cluster upgrade resume': { after: 'cmp release/jangada /usr/local/bin/jangada' },
    'jangada cluster upgrade back': { after: 'cmp dist/jangada /usr/local/bin/jangada' },
    'jangada cluster upgrade accept': {
      before: 'jangada cluster upgrade release/jangada --yes --interval 1s',
    },
  },
}

const imagesAndVolumes: Story = {
  page,
  commands: findDocumentedCommands(
    'jangada boot image import FILE --sha256 HASH',
    'jangada volume forget NAME',
    'jangada volume forget postgres-1',
  ),
  prepare: `for name in data postgres-1; do
      printf '%s\\n' '[Service]' "ExecStart=/usr/bin/docker run --init -v $name:/data busybox:jangada sleep 1d" >$name.service
    done
    jangada start data.service postgres-1.service; jangada unload data postgres-1`,
  replace: {
    NAME: 'data',
    FILE: 'rescue.tar.zst',
    HASH: '$(sha256sum rescue.tar.zst | cut -c 1-64)',
  },
  steps: {
    // The image is never booted, so any file in the format of a kernel will do, such as ipxe.lkrn.
    'jangada boot image': {
      before:
        'jangada boot image pack --name rescue --kernel /usr/lib/ipxe/ipxe.lkrn --initramfs /bin/true',
    },
  },
}

const disasters: Story = {
  page,
  commands: findDocumentedCommands(
    'jangada cluster recover',
    'jangada cluster recover --yes',
    'jangada cluster snapshot verify /var/lib/jangada/wal.aside-TIME/snapshots/….snapshot',
    'jangada cluster snapshot restore FILE',
  ),
  prepare: 'jangada kv set saved yes; jangada cluster snapshot save cluster.snapshot',
  replace: { FILE: 'cluster.snapshot' },
  steps: {
    'jangada cluster recover': { before: 'systemctl stop jangada' },
    // There is no damaged log here, so verify the snapshot of the recovered log instead.
    'jangada cluster snapshot verify': { replace: { '.aside-TIME': '', '…': '*' } },
    'jangada cluster snapshot restore': {
      before: wipeStateDirectory,
      after: 'systemctl start jangada; eventually jangada kv get saved',
    },
  },
}

/** Needs three hosts without Jangada installed. */
const lifecycle = [firstMachine, reboot, secondMachine, upgrade, imagesAndVolumes, disasters]

/** These stories start the rack themselves. */
const ownRack: readonly Story[] = [
  {
    page,
    commands: findDocumentedCommands('jangada-rack dashboard n1'),
    steps: {
      'jangada-rack dashboard': {
        on: 'computer',
        before: 'PATH=$PWD/dist:$PATH; jangada-rack up',
        interruptsAfterOutput: true,
        prints: /127\.0\.0\.1/,
      },
    },
  },
]

/** Needs a rack that has the default name, and in which n4 is a worker. */
const power: readonly Story[] = [
  {
    page,
    commands: findDocumentedCommands(
      'jangada-rack wake-on-lan',
      'jangada machine power off n4',
      'jangada machine power on n4',
      'jangada machine power off n4 --force',
    ),
    steps: {
      // The command runs in the background, and ends with the rack.
      'jangada-rack': {
        on: 'computer',
        before: 'PATH=$PWD/dist:$PATH',
        replace: { 'wake-on-lan': 'wake-on-lan >woken &' },
        after: 'eventually grep -q Ctrl-C woken',
      },
      'jangada machine power off': { prints: /n4 is off/ },
      'jangada machine power on': {
        prints: /n4 started booting/,
        after: `eventually grep -q 'n4 was woken' woken`,
      },
      // A machine that cannot enable Wake-on-LAN needs `--force`.
      'jangada machine power off n4 --force': {
        on: 'computer',
        before: `jangada-rack exec n4 -- ln -sf /bin/false /usr/local/sbin/ethtool
          jangada() { dist/jangada-rack exec n1 -- jangada "$@"; }
          (jangada machine power off n4 2>&1 || true) | grep 'switch it off anyway'`,
        prints: /n4 is off/,
      },
    },
  },
]

/** Needs BMCs for the rack's hosts, and their list in `/run/bmcs`. The long test `rack-of-bmcs` boots blank machines. */
const bmc: readonly Story[] = [
  {
    page: 'docs/how-to/bmc.md',
    steps: {
      'jangada machine power bmc add': {
        before: `cp /run/bmcs rack.txt; echo ${account.password} >password.txt`,
        prints: /n4 is ready/,
      },
      'jangada machine power status': { prints: /n4 +ready +on +yes/ },
    },
  },
]

/**
 * Needs four hosts that may vote. When n2 leaves, the fourth host replaces it as a voter. When n3 leaves, no
 * replacement is left.
 */
const leave: readonly Story[] = [
  {
    page,
    commands: findDocumentedCommands(
      'jangada machine leave',
      'systemctl disable --now jangada',
      'jangada machine leave --force',
    ),
    prepare: `${waitForThreeVoters}; jangada start examples/hello@.service hello@{1..4}`,
    steps: {
      'jangada machine leave': { on: 'n2', prints: /n2 has left/ },
      systemctl: {
        on: 'n2',
        after: '! systemctl is-active jangada && ! systemctl is-enabled jangada',
      },
      'jangada machine leave --force': {
        on: 'n3',
        before: waitForThreeVoters,
        prints: /n3 has left/,
      },
    },
  },
]

/** The blank machine boots this image. */
const systemImage: readonly Story[] = [
  {
    page,
    commands: findDocumentedCommands('jangada boot image build'),
    // Runs outside the rack, because its hosts cannot reach the Debian mirrors.
    steps: { jangada: { on: 'computer', before: 'PATH=$PWD/dist:$PATH' } },
    cleanUp:
      'jangada boot image import jangada-image.tar.zst --sha256 $(cut -c 1-64 jangada-image.tar.zst.sha256)',
  },
]

const waitForPendingMachineWithDisk = (disk: string): string =>
  `until jangada machines --pending | grep '${disk}'; do sleep 2; done`

/** The blank machine boots with the disk of another cluster. */
const foreignDisk: readonly Story[] = [
  {
    page,
    commands: findDocumentedCommands('jangada machine admit ID --erase-disk DISK'),
    prepare: waitForPendingMachineWithDisk('another cluster'),
    replace: {
      ID: blankId,
      DISK: `$(jangada machines --pending --json | jq -r '.machines[0].disks[0].diskId')`,
    },
    steps: {
      jangada: { exitCode: 1, prints: /deletes everything on vda .* in another cluster[^]* --yes/ },
    },
  },
]

/** The blank machine boots with an empty disk. */
const emptyDisk: readonly Story[] = [
  {
    page,
    commands: findDocumentedCommands('jangada machine admit ID --disk'),
    // The machine applies the cloud-config when it joins. `program-stories.ts` reads the `runcmd` output.
    prepare: `printf '%s\\n' '#cloud-config' 'runcmd: [expr 40 + 2]' >site.yaml
      jangada boot profile set default --cloud-config site.yaml; ${waitForPendingMachineWithDisk('empty')}`,
    replace: { ID: blankId },
    steps: {
      jangada: {
        prints: /admitted, and may vote/,
        after: `until jangada machines --full | grep 'ready.*vda.*used'; do sleep 2; done`,
      },
    },
  },
]

export const situationStories = {
  lifecycle,
  ownRack,
  power,
  bmc,
  leave,
  systemImage,
  foreignDisk,
  emptyDisk,
}
