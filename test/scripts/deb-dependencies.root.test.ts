/**
 * Asks apt's solver what it would do to install the Debian package. The other packages are stand-ins, with the relations
 * of the real ones as far as they concern Docker. The sources are `debian/control` of Debian's docker.io, of
 * canonical/docker.io-app (branch ubuntu/noble), of docker/packaging and of docker/containerd-packaging.
 */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { runOrThrow } from '../../rack/processes/processes.ts'

const controlFile = path.join(import.meta.dirname, '../../scripts/packages/debian/control')
const control = readFileSync(controlFile, 'utf8').replaceAll('\n ', ' ')
const relations = control.match(/^(Depends|Recommends|Conflicts|Breaks):.*/gm) ?? []

/** A paragraph of a package list. */
const standIn = (name: string, version: string, ...fields: string[]): string =>
  [`Package: ${name}`, `Version: ${version}`, 'Architecture: all', ...fields].join('\n')

/** The versions are those of Ubuntu 24.04. */
const base = [
  standIn('libatomic1', '14.2.0-4ubuntu2~24.04'),
  standIn('libc6', '2.39-0ubuntu8'),
  standIn('libgcc-s1', '14.2.0-4ubuntu2~24.04'),
  standIn('libstdc++6', '14.2.0-4ubuntu2~24.04'),
  standIn('conntrack', '1:1.4.8-1ubuntu1'),
  standIn('iproute2', '6.1.0-1ubuntu6'),
  standIn('iptables', '1.8.10-3ubuntu2'),
  standIn('nftables', '1.0.9-1build1'),
  standIn('systemd', '255.4-1ubuntu8'),
  standIn('dbus', '1.14.10-4ubuntu4', 'Provides: dbus-system-bus, default-dbus-system-bus'),
]

const containerd = standIn('containerd', '1.7.12-1')
const needsContainerd = 'Depends: containerd (>= 1.4~)'
const excludesDockerCe = 'Conflicts: docker-ce, docker-ce-cli'
const ubuntuEngine = (version: string, ...fields: string[]): string =>
  standIn('docker.io', version, 'Depends: containerd (>= 1.2.6-0ubuntu1~)', ...fields)
const ubuntuEngine26 = ubuntuEngine('26.1.3-0ubuntu1~24.04.1')

/** For each distribution, its packages of Docker, and those that give the engine and the program `docker`. */
const distributions = {
  'Debian 12': {
    archive: [containerd, standIn('docker.io', '20.10.24', needsContainerd, excludesDockerCe)],
    docker: ['docker.io'],
  },
  'Debian 13': {
    archive: [
      containerd,
      standIn('docker.io', '26.1.5', needsContainerd, excludesDockerCe),
      standIn('docker-cli', '26.1.5'),
    ],
    docker: ['docker-cli', 'docker.io'],
  },
  'Ubuntu 24.04 without updates': {
    archive: [containerd, ubuntuEngine('24.0.7-0ubuntu4')],
    docker: ['docker.io'],
  },
  'Ubuntu 24.04': {
    archive: [containerd, ubuntuEngine('29.1.3-0ubuntu3~24.04.1', 'Provides: docker-cli')],
    docker: ['docker.io'],
  },
}

const containerdIo = standIn(
  'containerd.io',
  '1.7.28-1',
  'Provides: containerd, runc',
  'Conflicts: containerd, runc',
  'Replaces: containerd, runc',
)
const dockerCeCli = standIn('docker-ce-cli', '5:28.5.1-1', 'Conflicts: docker.io')
const dockerCe = standIn(
  'docker-ce',
  '5:28.5.1-1',
  'Depends: containerd.io (>= 1.6.4), docker-ce-cli, iptables',
  'Conflicts: docker.io',
)
const dockersArchive = [containerdIo, dockerCeCli, dockerCe]

/** Resolves with the packages of Docker that apt would install or upgrade, and with all that it would remove. */
async function planInstallation(t: Test, archive: string[], installed: string[]) {
  const available = [...base, ...archive, standIn('jangada', '1', ...relations)]
  const directory = t.testdir({
    Packages: available.map((each) => `${each}\nFilename: none.deb\nSize: 1\n`).join('\n'),
    status: [...base, ...installed]
      .map((each) => `${each}\nStatus: install ok installed\n`)
      .join('\n'),
  })
  const output = await runOrThrow([
    'apt-get',
    '--simulate',
    '--no-install-recommends',
    `--option=Dir=${directory}`,
    `--option=Dir::State::status=${directory}/status`,
    '--option=Dir::Cache::pkgcache=',
    '--option=Dir::Cache::srcpkgcache=',
    `--with-source=${directory}/Packages`,
    'install',
    'jangada',
  ])
  return {
    installs: (output.match(/(?<=^Inst )docker\S*/gm) ?? []).toSorted(),
    removes: output.match(/(?<=^Remv )\S+/gm) ?? [],
  }
}

const noChange = { installs: [], removes: [] }

for (const [name, { archive, docker }] of Object.entries(distributions)) {
  const both = [...archive, ...dockersArchive]

  t.test(`${name}: a machine without Docker gets the distribution's`, async (t) => {
    t.same(await planInstallation(t, archive, []), { installs: docker, removes: [] })
  })

  t.test(`${name}: a machine keeps the Docker that it has`, async (t) => {
    t.same(await planInstallation(t, both, dockersArchive), noChange, "Docker's own")
    t.same(await planInstallation(t, both, archive), noChange, "the distribution's")
  })

  t.test(`${name}: a machine with a part of Docker's own packages gets the rest`, async (t) => {
    t.same(await planInstallation(t, both, [dockerCeCli]), { installs: ['docker-ce'], removes: [] })
    t.same(await planInstallation(t, both, [containerdIo]), {
      installs: ['docker-ce', 'docker-ce-cli'],
      removes: [],
    })
  })
}

t.test("Ubuntu's docker.io 26, which does not provide docker-cli, is upgraded", async (t) => {
  const { archive } = distributions['Ubuntu 24.04']
  t.same(await planInstallation(t, archive, [containerd, ubuntuEngine26]), {
    installs: ['docker.io'],
    removes: [],
  })
})
