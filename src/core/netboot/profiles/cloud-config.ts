/**
 * Validates the cloud-config of a boot profile (the boot settings for a group of machines). Only a subset of
 * cloud-init's format is supported. cloud-init applies the cloud-config on the machine. Keys that would have no effect
 * on the machine are refused, with the line number and the reason.
 */
import * as Type from 'typebox'
import type { TSchema } from 'typebox'
import { Compile } from 'typebox/compile'
import {
  type Alias,
  type Document,
  isAlias,
  isMap,
  isScalar,
  LineCounter,
  parseDocument,
  visit,
} from 'yaml'
import { describeError } from '../../../base/errors.ts'
import { nearestWord } from '../../../base/text/nearest.ts'

const line = Type.String({ minLength: 1, pattern: '^[^\\n]*$' })
const hostname = Type.String({ pattern: '^[A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?$' })
const account = Type.String({ pattern: '^[a-z_][a-z0-9_-]{0,31}$' })
const words = Type.Array(Type.Union([Type.String(), Type.Number()]), { minItems: 1 })
const object = (properties: Record<string, TSchema>): TSchema =>
  Type.Object(properties, { additionalProperties: false })

/** https://cloudinit.readthedocs.io/en/22.4.2/topics/modules.html explains the keys. */
const schemas: Readonly<Record<string, TSchema>> = {
  ssh_authorized_keys: Type.Array(line),
  users: Type.Array(
    object({
      name: account,
      gecos: Type.Optional(line),
      groups: Type.Optional(Type.Union([line, Type.Array(account)])),
      primary_group: Type.Optional(account),
      shell: Type.Optional(line),
      homedir: Type.Optional(line),
      no_create_home: Type.Optional(Type.Boolean()),
      system: Type.Optional(Type.Boolean()),
      uid: Type.Optional(Type.Integer({ minimum: 0 })),
      ssh_authorized_keys: Type.Optional(Type.Array(line)),
    }),
  ),
  write_files: Type.Array(
    object({
      path: Type.String({ pattern: '^/[^\\n]+$' }),
      content: Type.Optional(Type.String()),
      encoding: Type.Optional(
        Type.Enum(['text/plain', 'b64', 'base64', 'gz', 'gzip', 'gz+b64', 'gzip+base64']),
      ),
      owner: Type.Optional(line),
      permissions: Type.Optional(Type.String({ pattern: '^0?[0-7]{3,4}$' })),
      append: Type.Optional(Type.Boolean()),
    }),
  ),
  runcmd: Type.Array(Type.Union([Type.String(), words])),
  hostname,
  fqdn: hostname,
  timezone: Type.String({ pattern: '^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$' }),
  ntp: object({
    enabled: Type.Optional(Type.Boolean()),
    servers: Type.Optional(Type.Array(line)),
    pools: Type.Optional(Type.Array(line)),
  }),
}

/**
 * Describes the expected value of each key, for error messages. A key expects the same kind of value wherever it
 * appears.
 */
const expectedValues: Readonly<Record<string, string>> = {
  ssh_authorized_keys: 'a list of public keys',
  users: 'a list of users, each with a name',
  name: 'up to 32 lower-case letters, digits, "-" and "_"',
  gecos: 'one line',
  groups: 'group names',
  primary_group: 'the name of a group',
  shell: 'the path of a program',
  homedir: 'a path',
  no_create_home: 'true or false',
  system: 'true or false',
  uid: 'a number',
  write_files: 'a list of files, each with a path',
  path: 'a path that begins with "/"',
  content: 'text',
  encoding: 'text/plain, base64, gzip or gzip+base64',
  owner: 'USER:GROUP',
  permissions: "a text in quotes, such as '0644'",
  append: 'true or false',
  runcmd: 'a list of commands, each a text or a list of words',
  hostname: 'a host name',
  fqdn: 'a host name',
  timezone: 'a name such as Europe/Berlin',
  ntp: 'lists of servers or pools',
  enabled: 'true or false',
  servers: 'a list of hosts',
  pools: 'a list of hosts',
}

const noPackages =
  'the system has no package manager. Run the program in a container, or use write_files'
const noPasswords = 'nobody logs in with a password. Use ssh_authorized_keys'
const noDisks = 'Jangada prepares disks itself: jangada boot profile set NAME disk=yes'

/** For common cloud-init keys that are not supported, the reason to show in the error message. */
const reasons: Readonly<Record<string, string>> = {
  packages: noPackages,
  package_update: noPackages,
  package_upgrade: noPackages,
  apt: noPackages,
  snap: noPackages,
  password: noPasswords,
  chpasswd: noPasswords,
  ssh_pwauth: noPasswords,
  passwd: noPasswords,
  hashed_passwd: noPasswords,
  plain_text_passwd: noPasswords,
  lock_passwd: noPasswords,
  sudo: 'the system has no sudo. Log in as root: use ssh_authorized_keys outside of users',
  mounts: 'use runcmd, such as: mount --mkdir /dev/sdb1 /data',
  disk_setup: noDisks,
  fs_setup: noDisks,
  growpart: noDisks,
  bootcmd: 'the machine gets its cloud-config when it has joined the cluster. Use runcmd',
  power_state: 'use "jangada machine leave" or "jangada machine power"',
}

const faultsMax = 10

/** Returns the errors in a profile's cloud-config, in line order. Empty when the text is valid. */
export function findCloudConfigFaults(text: string): readonly string[] {
  if (!/^#cloud-config\s*\n/.test(text)) return ['line 1: the first line must be "#cloud-config"']
  const lineCounter = new LineCounter()
  // cloud-init reads YAML 1.1, in which `yes` is true.
  const document = parseDocument(text, { lineCounter, version: '1.1', prettyErrors: false })
  const lineOf = (offset: number): number => lineCounter.linePos(offset).line
  const [syntaxError] = document.errors
  if (syntaxError !== undefined)
    return [`line ${lineOf(syntaxError.pos[0])}: ${syntaxError.message}`]
  if (!isMap(document.contents)) return ['line 2: expected keys with their values, such as runcmd:']
  const alias = findUnresolvedAlias(document)
  if (alias !== undefined) {
    return [
      `line ${lineOf(alias.range?.[0] ?? 0)}: *${alias.source} is a YAML alias without an anchor. Put text that begins with "*" in quotes`,
    ]
  }
  let value: Readonly<Record<string, unknown>>
  try {
    value = document.toJS() as typeof value
  } catch (error) {
    // The library gives no position for too many aliases, or for a `<<` whose value has no keys.
    return [`cannot resolve the aliases: ${describeError(error)}`]
  }
  const faults = Object.entries(value).flatMap(([key, part]) => {
    const valueSchema = schemas[key]
    return valueSchema === undefined
      ? [{ path: [key], text: unsupportedText(key) }]
      : findFaultsOfKey(key, valueSchema, part)
  })
  return faults
    .map(({ path, text: fault }) => ({ line: lineOf(offsetOf(document, path)), fault }))
    .toSorted((a, b) => a.line - b.line)
    .slice(0, faultsMax)
    .map((found) => `line ${found.line}: ${found.fault}`)
}

/** The first alias that comes before its anchor, or has none. The parser does not report these. */
function findUnresolvedAlias(document: Document): Alias | undefined {
  const anchors = new Set<string>()
  let unresolved: Alias | undefined
  visit(document, {
    Node: (_key, node) => {
      if (isAlias(node) && !anchors.has(node.source)) unresolved ??= node
      if (node.anchor !== undefined) anchors.add(node.anchor)
    },
  })
  return unresolved
}

interface Fault {
  readonly path: readonly string[]
  readonly text: string
}

function findFaultsOfKey(key: string, valueSchema: TSchema, value: unknown): readonly Fault[] {
  const faults = new Map<string, Fault>()
  for (const { keyword, instancePath } of Compile(valueSchema).Errors(value)) {
    const path = [key, ...instancePath.split('/').slice(1)]
    const name = path.findLast((part) => !/^\d+$/.test(part)) ?? key
    // Skip this summary error, which lists all unknown keys of an object. Each of them also has an error of its own.
    if (keyword === 'additionalProperties') continue
    const text =
      keyword === 'boolean' ? unsupportedText(name) : `${name} must be ${expectedValues[name]}`
    // The first error of a value is enough.
    if (!faults.has(instancePath)) faults.set(instancePath, { path, text })
  }
  return [...faults.values()]
}

function unsupportedText(name: string): string {
  const suggestion = nearestWord(name, Object.keys(expectedValues))
  const reason = reasons[name] ?? (suggestion && `did you mean ${suggestion}?`)
  return `${name} is not supported${reason === undefined ? '' : `: ${reason}`}`
}

/** The position of the key at `path`, or of the list item. */
function offsetOf(document: Document, path: readonly string[]): number {
  const parent = path.length > 1 ? document.getIn(path.slice(0, -1), true) : document.contents
  if (isMap(parent)) {
    const pair = parent.items.find(({ key }) => isScalar(key) && String(key.value) === path.at(-1))
    if (isScalar(pair?.key) && pair.key.range) return pair.key.range[0]
  }
  const node = document.getIn(path, true) as { readonly range?: readonly number[] } | undefined
  return node?.range?.[0] ?? 0
}
