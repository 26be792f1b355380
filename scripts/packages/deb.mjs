/**
 * Builds the Debian package from the binary and the files in `debian`.
 *
 * The binary is /usr/lib/jangada/jangada, and /usr/bin/jangada links to it. A new package and `jangada cluster upgrade`
 * both replace this one file, so neither can hide the other, and the service needs no write access to /usr/bin.
 */
import { createHash } from 'node:crypto'
import { chmodSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { lutimesSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { gzipSync } from 'node:zlib'
import { version } from '../../src/platform/version.ts'
import { scripts } from '../../src/tools/cli/completion/scripts.ts'
import { UserError, capture, inRoot, ownArchitecture } from '../lib/project.mjs'
import { binaryPackageDirectories } from '../lib/sbom.mjs'
import { targetOf } from '../lib/target.mjs'
import { licenseText } from './licenses.mjs'
import { manualPage } from './manual-page.mjs'

const binaryDirectory = 'usr/lib/jangada'
const maintainerScripts = ['preinst', 'postinst', 'prerm', 'postrm']
const executables = [
  `${binaryDirectory}/jangada`,
  ...maintainerScripts.map((name) => `DEBIAN/${name}`),
]

const read = (file) => readFileSync(inRoot(file), 'utf8')
const readDebian = (name) => read(`scripts/packages/debian/${name}`)
const gzip = (text) => gzipSync(text, { level: 9 })

/**
 * The newest entry of the changelog. Its date is the date of all files, so that equal releases have equal packages.
 * Throws if the entry is not for the version in package.json.
 */
export function readChangelog() {
  const entry = /^jangada \((.+?)\)[^]*?^ -- (.+?>) {2}(.+)$/m.exec(readDebian('changelog'))
  // For dpkg, 1.0.0~rc.1 comes before 1.0.0, and 1.0.0-rc.1 after it.
  const wanted = version().replace('-', '~')
  if (entry?.[1] !== wanted) {
    throw new UserError(`release: add an entry for ${wanted} to scripts/packages/debian/changelog`)
  }
  return { version: wanted, maintainer: entry[2], date: new Date(entry[3]) }
}

/** The contents of the installed files, by path. */
function installedFiles(binary, architecture, { date }) {
  const service = (name) =>
    read(`systemd/${name}.service`).replaceAll('/usr/local/bin', `/${binaryDirectory}`)
  return {
    [`${binaryDirectory}/jangada`]: readFileSync(binary),
    'usr/lib/systemd/system/jangada.service': service('jangada'),
    'usr/lib/systemd/system/jangada-shutdown.service': service('jangada-shutdown'),
    'usr/share/bash-completion/completions/jangada': scripts.bash,
    'usr/share/zsh/vendor-completions/_jangada': scripts.zsh,
    'usr/share/fish/vendor_completions.d/jangada.fish': scripts.fish,
    'usr/share/man/man1/jangada.1.gz': gzip(manualPage(version(), date)),
    'usr/share/doc/jangada/copyright': readDebian('copyright'),
    'usr/share/doc/jangada/changelog.gz': gzip(readDebian('changelog')),
    'usr/share/doc/jangada/NEWS.gz': gzip(read('CHANGELOG.md')),
    'usr/share/doc/jangada/third-party-licenses.gz': gzip(
      licenseText([targetOf(architecture).nodePackage, ...binaryPackageDirectories(architecture)]),
    ),
    'usr/share/lintian/overrides/jangada': readDebian('lintian-overrides'),
  }
}

/** The files that describe the `installed` files to dpkg, by path. */
function controlFiles(installed, architecture, changelog) {
  const files = Object.entries(installed)
  const values = {
    VERSION: changelog.version,
    ARCHITECTURE: architecture,
    MAINTAINER: changelog.maintainer,
    SIZE: files.reduce((sum, [, content]) => sum + Math.ceil(content.length / 1024), 0),
  }
  const md5 = (content) => createHash('md5').update(content).digest('hex')
  return {
    'DEBIAN/control': readDebian('control')
      .replace(/^#.*\n/gm, '')
      .replaceAll(',\n ', ', ')
      .replace(/@([A-Z]+)@/g, (_, name) => values[name]),
    'DEBIAN/md5sums': files.map(([name, content]) => `${md5(content)}  ${name}\n`).join(''),
    ...Object.fromEntries(maintainerScripts.map((name) => [`DEBIAN/${name}`, readDebian(name)])),
  }
}

/** Modes and dates are set explicitly, so that they depend neither on the umask nor on the clock. */
function writeTree(tree, files, date) {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(path.dirname(path.join(tree, name)), { recursive: true })
    writeFileSync(path.join(tree, name), content)
  }
  mkdirSync(path.join(tree, 'usr/bin'))
  symlinkSync('../lib/jangada/jangada', path.join(tree, 'usr/bin/jangada'))
  for (const name of globSync('**', { cwd: tree })) {
    const isPlain = name in files && !executables.includes(name)
    chmodSync(path.join(tree, name), isPlain ? 0o644 : 0o755)
    lutimesSync(path.join(tree, name), date, date)
  }
}

/** Writes the package of `binary`, which `buildBinary` has built, into `directory`. Resolves with its path. */
export async function buildDeb(binary, directory, architecture = ownArchitecture) {
  const changelog = readChangelog()
  const output = path.join(directory, `jangada_${changelog.version}_${architecture}.deb`)
  const tree = mkdtempSync(path.join(tmpdir(), 'jangada-deb-'))
  try {
    const installed = installedFiles(binary, architecture, changelog)
    writeTree(
      tree,
      { ...installed, ...controlFiles(installed, architecture, changelog) },
      changelog.date,
    )
    // xz would save a quarter of the size, and take ten times as long.
    const args = ['--root-owner-group', '-Zgzip', '-z6', '--build', tree, output]
    const env = { SOURCE_DATE_EPOCH: String(changelog.date.getTime() / 1000) }
    const { code, output: text } = await capture('dpkg-deb', args, { env })
    if (code !== 0) throw new Error(`release: dpkg-deb ended with ${code}:\n${text}`)
    return output
  } finally {
    rmSync(tree, { recursive: true })
  }
}
