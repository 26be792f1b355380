/**
 * Merges Compose files, and a service with the one that it extends. Source: "Merge and override" in the Compose
 * specification. Keys that have several forms are first brought into one of them, which is also the only form that the
 * other files of this folder read.
 */
import { type Mapping, mappingOf, type Value } from './values.ts'

type Normalizer = (value: Value) => Value

/** Applies each normalizer to the entry with its key, and `*` to all entries. */
const within =
  (normalizers: Readonly<Record<string, Normalizer>>): Normalizer =>
  (value) => {
    if (value.kind !== 'mapping') return value
    const entries = [...value.entries].map(([key, each]) => {
      const normalize = Object.hasOwn(normalizers, key) ? normalizers[key] : normalizers['*']
      return [key, normalize?.(each) ?? each] as const
    })
    return { ...value, entries: new Map(entries) }
  }

/** `[A=1, B]` becomes `{A: 1, B: null}`. */
const toMapping: Normalizer = (value) => {
  if (value.kind !== 'list' || value.items.some(({ kind }) => kind !== 'scalar')) return value
  const entries = value.items.flatMap((item) => {
    if (item.kind !== 'scalar' || item.text === null) return []
    const [, key = '', text = null] = /^([^=]*)(?:=(.*))?$/s.exec(item.text) ?? []
    return [[key, { kind: 'scalar', at: item.at, text }] as const]
  })
  return { ...mappingOf(value.at, entries), ...(value.tag && { tag: value.tag }) }
}

const toList: Normalizer = (value) =>
  value.kind === 'scalar' && value.text !== null
    ? { ...value, kind: 'list', items: [value] }
    : value

/** `{host: address}` becomes `[host=address]`. */
const toHostList: Normalizer = (value) => {
  if (value.kind !== 'mapping') return value
  const items = [...value.entries].flatMap(([host, each]) =>
    (each.kind === 'list' ? each.items : [each]).map((address) =>
      address.kind === 'scalar' ? { ...address, text: `${host}=${address.text}` } : address,
    ),
  )
  return { ...value, kind: 'list', items }
}

/** `key: text` becomes `key: {name: text}`. */
const longForm =
  (name: string, then: Normalizer = (value) => value): Normalizer =>
  (value) =>
    then(
      value.kind === 'scalar' && value.text !== null
        ? { ...value, ...mappingOf(value.at, [[name, value]]) }
        : value,
    )

const withLabels = within({ labels: toMapping })

export const normalize = within({
  services: within({
    '*': within({
      annotations: toMapping,
      build: longForm('context', within({ args: toMapping, labels: toMapping })),
      depends_on: toMapping,
      deploy: withLabels,
      dns: toList,
      dns_search: toList,
      env_file: toList,
      environment: toMapping,
      extends: longForm('service'),
      extra_hosts: toHostList,
      labels: toMapping,
      networks: toMapping,
      sysctls: toMapping,
      tmpfs: toList,
    }),
  }),
  networks: within({ '*': withLabels }),
  volumes: within({ '*': withLabels }),
}) as (root: Mapping) => Mapping

/** These lists are one value each. Other lists are joined. */
const commandKeys: ReadonlySet<string> = new Set(['command', 'entrypoint', 'test'])

export function mergeMappings(base: Mapping, override: Mapping): Mapping {
  const entries = new Map(base.entries)
  for (const [key, value] of override.entries) {
    const earlier = entries.get(key)
    if (value.tag === 'reset') entries.delete(key)
    else
      entries.set(
        key,
        earlier === undefined || commandKeys.has(key) ? value : merge(earlier, value),
      )
  }
  return { ...base, entries }
}

function merge(base: Value, override: Value): Value {
  if (override.tag === 'override') return override
  if (base.kind === 'mapping' && override.kind === 'mapping') return mergeMappings(base, override)
  if (base.kind !== 'scalar' && override.kind === 'scalar' && override.text === null) return base
  if (base.kind !== 'list' || override.kind !== 'list') return override
  const texts = new Set(base.items.map((item) => (item.kind === 'scalar' ? item.text : undefined)))
  const added = override.items.filter((item) => item.kind !== 'scalar' || !texts.has(item.text))
  return { ...base, items: [...base.items, ...added] }
}
