/**
 * Tests the Debian package and the npm package of a release:
 *
 *     npm run test:long -- packages [PART…]     (as root; a few minutes for each part)
 *
 * `bookworm` and `trixie` install both packages in a fresh, minimal Debian, and run its lintian. `cluster` takes a machine
 * through upgrades and removal, and deploys to it with the client. `test/docs/first-cluster.rack.test.ts` tests the first
 * installation on three servers.
 */
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { programs } from '../../../src/core/conditions/checks/inspection.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { runCommand } from '../../../src/platform/commands.ts'
import { version } from '../../../src/platform/version.ts'
import { machineSources, sourceLines } from '../../../src/tools/image/apt-sources.ts'
import { installDebian } from '../../../src/tools/image/mmdebstrap.ts'
import type { Rack } from '../../../rack/rack.ts'
import { startRack, waitFor } from '../../scenarios/rack-fixture.ts'
import { buildClient, buildDeb, uninstall } from '../../support/release-packages.ts'
import { addNodeAndNpm } from '../stand-ins/base-images.ts'

const repository = path.join(import.meta.dirname, '../../..')
const partMsMax = 3_600_000
const options = { timeoutMs: partMsMax }
t.setTimeout(3 * partMsMax)

/** The hosts of a rack share the repository with this computer. */
const directory = mkdtempSync(path.join(repository, '.cache/packages-'))
t.teardown(() => rmSync(directory, { recursive: true }))
const [deb, client] = await Promise.all([buildDeb(directory), buildClient(directory)])

/** Installs a minimal Debian, with the packages in `/srv`. Resolves with a function that runs a script in it. */
async function freshDebian(t: Test, codename: string) {
  const root = path.join(directory, codename)
  const { sources } = await machineSources(codename)
  const sourcesList = `${root}.list`
  writeFileSync(sourcesList, `${sourceLines(sources).join('\n')}\n`)
  const args = ['--variant=apt', '--dpkgopt=force-unsafe-io', '--skip=cleanup/apt/lists']
  // The client's Node needs this library.
  args.push('--include=libatomic1')
  const onStage = (what: string): void => t.comment(what)
  await installDebian({ codename, root, sourcesList, args, clock: systemClock(), onStage })
  for (const file of [deb, client]) copyFileSync(file, `${root}/srv/${path.basename(file)}`)
  for (const file of ['/etc/resolv.conf', '/etc/hosts']) copyFileSync(file, `${root}${file}`)
  await addNodeAndNpm(root)
  // The mounts and processes disappear with their namespaces.
  const namespaces = ['--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  return (script: string): Promise<string> =>
    runCommand('unshare', [...namespaces, `--root=${root}`, '--wd=/srv', 'sh', '-ec', script], {
      ...options,
      env: { PATH: '/usr/local/bin:/usr/sbin:/usr/bin', DEBIAN_FRONTEND: 'noninteractive' },
    })
}

async function inFreshDebian(t: Test, codename: string): Promise<void> {
  const sh = await freshDebian(t, codename)
  await t.test('the client installs without a network, and needs only Node', async (t) => {
    await sh('unshare --net npm install --global --offline --prefix /opt/client ./jangada-*.tgz')
    const jangada = (words: string): Promise<string> =>
      sh(`HOME=/root node --no-addons /opt/client/bin/jangada ${words} 2>&1 </dev/null || true`)
    t.equal(await sh('/opt/client/bin/jangada --version'), `${version()}\n`)
    t.equal(await sh('find /opt/client -name "*.node" -o -path "*/jangada/node_modules"'), '')
    t.match(await jangada('docs errors'), 'JGD_NO_QUORUM')
    t.match(await jangada('completion bash'), 'complete -F')
    t.match(await jangada('__complete "jangada comp"'), /^compose /m)
    for (const words of ['init', 'daemon', 'boot image build --output x', 'cluster recover']) {
      t.match(await jangada(words), /JGD_TOOL_MISSING.*\nnext: .*apt install/, words)
    }
  })
  await t.test('apt installs every program that a node runs, and starts nothing', async (t) => {
    await sh('dpkg --remove libatomic1')
    await sh('apt-get install --yes --no-install-recommends ./jangada_*.deb')
    t.equal(await sh('jangada --version'), `${version()}\n`)
    // The package only recommends wireguard-tools, because the overlay network also works without encryption.
    const needed = [
      ...programs.filter((each) => each !== 'wg'),
      'dockerd',
      'docker',
      'systemctl',
      'journalctl',
      'dbus-daemon',
    ].join(' ')
    t.equal(
      await sh(`for each in ${needed}; do command -v $each >/dev/null || echo $each; done`),
      '',
    )
    t.equal(await sh('systemctl is-enabled jangada || true'), 'disabled\n')
    t.equal(await sh('find /var/lib -name "jangada"; dpkg --verify jangada'), '')
    t.equal(await sh('systemd-analyze verify jangada.service jangada-shutdown.service 2>&1'), '')
  })
  await t.test('lintian has neither errors nor warnings', async (t) => {
    await sh('apt-get install --yes --no-install-recommends lintian')
    t.equal(await sh('lintian --allow-root --fail-on none jangada_*.deb'), '')
  })
}

/** Writes a copy of the package that claims another version. Its binary still reports the real one. */
async function withVersion(packageVersion: string): Promise<string> {
  const tree = path.join(directory, packageVersion)
  const script = `dpkg-deb --raw-extract "$0" "$1"; sed -i 's/^Version: .*/Version: ${packageVersion}/' "$1/DEBIAN/control"
    dpkg-deb -Znone --build "$1" "$1.deb"`
  await runCommand('sh', ['-ec', script, deb, tree], options)
  return `${tree}.deb`
}

const shellOn =
  (rack: Rack, host: string) =>
  (script: string): Promise<string> =>
    rack.sh(host, ['sh', '-ec', `cd ${directory}; ${script}`], options)

/** n2 is the laptop. It has neither the Debian package nor a running Docker. */
async function deployWithClient(t: Test, rack: Rack): Promise<void> {
  mkdirSync(`${directory}/shop`)
  const files = {
    'compose.yaml': 'services: { web: { build: ., init: true, restart: always } }',
    Dockerfile: 'FROM busybox\nCOPY greeting /\nCMD cat /greeting; sleep 1d',
    greeting: 'built in the cluster\n',
  }
  for (const [name, text] of Object.entries(files)) writeFileSync(`${directory}/shop/${name}`, text)
  await runCommand(
    'npm',
    ['install', '--global', '--offline', '--prefix', directory, client],
    options,
  )
  await shellOn(rack, 'n1')('jangada token add carol --scope admin >carol.token')
  const laptop = shellOn(rack, 'n2')
  await laptop('systemctl stop docker.socket docker')
  const jangada = (words: string): Promise<string> =>
    laptop(`cd shop; HOME=/root ${process.execPath} --no-addons ../bin/jangada ${words}`)
  await jangada('context add prod --endpoint https://10.77.0.1 --token-file ../carol.token')
  await jangada('context use prod')
  await jangada('compose up')
  t.match(await jangada('ps'), /shop.*web/)
  t.equal(await jangada('compose exec web cat /greeting'), files.greeting)
  await waitFor(rack, 'the output', async () => /built in/.test(await jangada('compose logs')))
  t.match(await jangada('doctor'), 'checked 1 machine')
  t.match(await jangada('cluster snapshot save ../snapshot'), 'intact')
}

async function onCluster(t: Test): Promise<void> {
  const rack = await startRack(t, { hosts: 2 })
  await uninstall(rack)
  const sh = shellOn(rack, 'n1')
  const install = (file: string): Promise<string> => sh(`apt-get install --yes ${file} 2>&1`)
  const runs = (file: string): Promise<string> =>
    sh(`cmp ${file} /usr/bin/jangada; cmp ${file} /proc/$(systemctl show -P MainPID jangada)/exe`)
  const waitForNode = () =>
    waitFor(rack, 'the node', async () => / ready/.test(await sh('jangada machines || true')))
  const built = path.join(repository, 'dist/jangada')

  await sh('touch /usr/local/bin/jangada')
  await t.rejects(install(deb), /installed by hand/, 'a binary in /usr/local/bin would hide it')
  await sh('rm /usr/local/bin/jangada')
  await install(await withVersion('0.0.1'))
  await sh('jangada init')
  await t.test('the client deploys from another computer', (t) => deployWithClient(t, rack))
  const containers = await sh('docker ps --quiet')
  t.not(containers, '')

  // Appending bytes to the binary gives a different build with the same behaviour.
  writeFileSync(`${directory}/next`, Buffer.concat([readFileSync(built), Buffer.from('next')]))
  await sh(
    'chmod +x next; sha256sum next >SHA256SUMS; jangada cluster upgrade next --yes --interval 0s',
  )
  await t.resolves(runs('next'), 'an upgrade of the cluster replaces the binary of the package')
  await t.rejects(
    install(await withVersion('0.0.2')),
    /has installed/,
    'an older package is refused',
  )
  await t.resolves(runs('next'), 'and changes nothing')
  await install(deb)
  await waitForNode()
  await t.resolves(runs(built), 'a new package replaces that binary, and restarts the node')

  t.match(await sh('apt-get purge --yes jangada 2>&1'), 'kept /var/lib/jangada')
  t.equal(
    await sh('find /usr/lib /etc/systemd -maxdepth 3 -name "jangada" -o -lname "*jangada*"'),
    '',
  )
  t.equal(await sh('systemctl is-active jangada || true'), 'inactive\n')
  t.match(await install(deb), 'this machine belongs to a cluster')
  await sh('systemctl enable --now jangada')
  await waitForNode()
  t.match(await sh('jangada ps'), /shop.*web/, 'the cluster has survived the purge')
  t.equal(await sh('docker ps --quiet'), containers, 'no container was ever restarted')
}

const parts: Readonly<Record<string, (t: Test) => Promise<void>>> = {
  bookworm: (t) => inFreshDebian(t, 'bookworm'),
  trixie: (t) => inFreshDebian(t, 'trixie'),
  cluster: onCluster,
}

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(parts)) {
  const part = parts[name]
  if (part === undefined) throw new Error(`the parts are ${Object.keys(parts).join(', ')}`)
  void t.test(name, { timeout: partMsMax }, part)
}
