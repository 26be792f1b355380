/**
 * Finds the Debian archives that this machine is configured to use. An image then comes from the same mirror,
 * with the same security updates, as the machine that builds it.
 */
import path from 'node:path'
import { JangadaError } from '../../base/errors.ts'
import { namesIn, readText, readTextIfExists } from '../../platform/files/file-tree.ts'

const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg'

export interface AptSource {
  readonly uri: string
  readonly suite: string
  /** The archive is a point-in-time snapshot, as on snapshot.debian.org (`check-valid-until=no`). */
  readonly isSnapshot?: true
}

/** The name and content of a file in `/etc/apt`. */
export interface AptFile {
  readonly name: string
  readonly text: string
}

/**
 * The archives that this machine uses, with the suites of the release `wanted`, or else of its own release. Rejects with
 * `JGD_TOOL_MISSING`.
 */
export async function machineSources(
  wanted?: string,
): Promise<{ readonly codename: string; readonly sources: readonly AptSource[] }> {
  const release = (await readTextIfExists('/etc/os-release')) ?? ''
  const own = /^VERSION_CODENAME="?([a-z]+)"?$/m.exec(release)?.[1]
  if (!/^ID="?debian"?$/m.test(release) || own === undefined) {
    throw new JangadaError('JGD_TOOL_MISSING', 'this machine does not run a Debian release', {
      hint: 'build the image on a machine with Debian 12 or newer, and import the file here',
    })
  }
  const files: AptFile[] = []
  const main = await readTextIfExists('/etc/apt/sources.list')
  if (main !== undefined) files.push({ name: 'sources.list', text: main })
  const listsDirectory = '/etc/apt/sources.list.d'
  for (const name of await namesIn(listsDirectory)) {
    if (!/\.(list|sources)$/.test(name)) continue
    files.push({ name, text: await readText(path.join(listsDirectory, name)) })
  }
  const codename = wanted ?? own
  const sources = debianSources(files, own)
  return {
    codename,
    sources: sources.map((each) => ({ ...each, suite: each.suite.replace(own, codename) })),
  }
}

/** The lines of a sources.list(5). */
export const sourceLines = (
  sources: readonly AptSource[],
  component: 'main' | 'non-free-firmware' = 'main',
): readonly string[] =>
  sources.map(({ uri, suite, isSnapshot }) => {
    const options = [`signed-by=${keyring}`, ...(isSnapshot ? ['check-valid-until=no'] : [])]
    return `deb [${options.join(' ')}] ${uri} ${suite} ${component}`
  })

/**
 * Returns Debian's own archives for `codename` among `files` (one-line `.list` and deb822 `.sources`).
 * Third-party archives are left out, because they use other suites, other components or their own key. Throws
 * `JGD_TOOL_MISSING` if `files` have no entry for the base suite `codename`.
 */
export function debianSources(files: readonly AptFile[], codename: string): readonly AptSource[] {
  const suites = new Set([codename, `${codename}-updates`, `${codename}-security`])
  const found = new Map<string, AptSource>()
  for (const file of files) {
    const entries = file.name.endsWith('.sources')
      ? parseDeb822Sources(file.text)
      : parseOneLineSources(file.text)
    for (const entry of entries) {
      if (!suites.has(entry.suite) || !entry.components.includes('main')) continue
      if (entry.signedBy !== undefined && !entry.signedBy.includes('debian-archive')) continue
      const source = {
        uri: entry.uri.replace(/\/+$/, ''),
        suite: entry.suite,
        ...(isOff(entry.validUntilOption) && { isSnapshot: true as const }),
      }
      found.set(`${source.uri} ${source.suite}`, source)
    }
  }
  const sources = [...found.values()]
  if (!sources.some((source) => source.suite === codename)) {
    throw new JangadaError(
      'JGD_TOOL_MISSING',
      `no Debian archive for ${codename} is configured under /etc/apt`,
      { hint: 'build the image on a Debian machine whose `apt-get update` works' },
    )
  }
  return sources
}

interface Entry {
  readonly uri: string
  readonly suite: string
  readonly components: readonly string[]
  readonly signedBy: string | undefined
  /** The value of apt's option Check-Valid-Until. */
  readonly validUntilOption: string | undefined
}

const isOff = (value: string | undefined): boolean => /^(no|false|0|off)$/i.test(value ?? 'yes')

/** sources.list(5), one-line style: `deb [option=value …] uri suite component…`. */
function parseOneLineSources(text: string): readonly Entry[] {
  const entries: Entry[] = []
  for (const line of text.split('\n')) {
    const match = /^\s*deb\s+(?:\[([^\]]*)\]\s+)?(\S+)\s+(\S+)\s+([^#]*)/.exec(line)
    if (match === null) continue
    const [, options = '', uri = '', suite = '', components = ''] = match
    const signedBy = /(?:^|\s)signed-by=(\S+)/i.exec(options)?.[1]
    const validUntilOption = /(?:^|\s)check-valid-until=(\S+)/i.exec(options)?.[1]
    entries.push({ uri, suite, components: words(components), signedBy, validUntilOption })
  }
  return entries
}

/**
 * sources.list(5), deb822 style: stanzas of fields; a line that starts with whitespace continues the field above
 * it.
 */
function parseDeb822Sources(text: string): readonly Entry[] {
  const entries: Entry[] = []
  for (const stanza of text.split(/\n\s*\n/)) {
    const fields = stanzaFields(stanza)
    if (!words(fields.get('types') ?? '').includes('deb')) continue
    if (isOff(fields.get('enabled'))) continue
    for (const uri of words(fields.get('uris') ?? '')) {
      for (const suite of words(fields.get('suites') ?? '')) {
        const components = words(fields.get('components') ?? '')
        const signedBy = fields.get('signed-by')
        const validUntilOption = fields.get('check-valid-until')
        entries.push({ uri, suite, components, signedBy, validUntilOption })
      }
    }
  }
  return entries
}

function stanzaFields(stanza: string): Map<string, string> {
  const fields = new Map<string, string>()
  let name = ''
  for (const line of stanza.split('\n')) {
    if (line.startsWith('#')) continue
    const match = /^([A-Za-z0-9-]+):(.*)$/.exec(line)
    if (match !== null) {
      name = (match[1] ?? '').toLowerCase()
      fields.set(name, (match[2] ?? '').trim())
    } else if (/^\s+\S/.test(line)) fields.set(name, `${fields.get(name) ?? ''} ${line.trim()}`)
  }
  return fields
}

const words = (text: string): readonly string[] => text.split(/\s+/).filter((word) => word !== '')
