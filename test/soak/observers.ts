/** Reads the rows, the events, the journals and what the machines hold. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { rackPaths } from '../../rack/names.ts'
import { runOrThrow } from '../../rack/processes/processes.ts'
import type { EventsResponse } from '../../src/node/api/response-schemas.ts'
import { clusterHosts } from '../long/machines/https-site.ts'
import { waitFor } from '../scenarios/rack-fixture.ts'
import { ownerOf } from '../scenarios/volume-fixture.ts'
import { leftoversIn } from './checker.ts'
import { entriesOf, type Entry, type Resource } from './history.ts'
import type { Site } from './site.ts'

export async function query({ rack }: Site, sql: string): Promise<string> {
  const psql = `docker exec $(docker ps -qf name=shop-db) psql -U postgres -Atc "${sql}"`
  return rack.sh(await ownerOf(rack, 'shop_db'), ['sh', '-c', psql])
}

export async function recordRows(site: Site): Promise<void> {
  const sinceMs = Date.now()
  const sql = `SELECT coalesce(json_agg(ARRAY[lower(r), upper(r) - 1]), '[]')
    FROM unnest((SELECT range_agg(int4range(number, number + 1)) FROM numbers)) r`
  const ranges = await waitFor(site.rack, 'the database answers', () => query(site, sql))
  site.record({ kind: 'read', sinceMs, ranges: JSON.parse(ranges) as [number, number][] })
}

export async function recordEvents(site: Site): Promise<void> {
  const known = new Set(entriesOf(site.history(), 'event').map(({ atMs, text }) => atMs + text))
  const { events } = await site.get<EventsResponse>('/v1/events?limit=1000')
  for (const { atMs, kind: name, message: text } of events)
    if (!known.has(atMs + text)) site.record({ kind: 'event', name, text }, atMs)
}

const node = '/proc/$(systemctl show --property MainPID --value jangada)'
const pool = '/var/lib/docker/jangada/pool'
/** An unused bridge stays for two minutes. The first inventory does not wait for that, and leaves the bridges out. */
const bridge = /jgd-o[0-9a-f]{8}/

/**
 * Each script prints one line for each item. They leave out what is kept on purpose: data that was set aside, the
 * stamps of the last changes to a table, and two tables that stay after their first use.
 */
const listings: Record<Resource, string> = {
  containers: "docker ps --all --format '{{.Names}}'",
  volumes: 'docker volume ls --quiet',
  rules: `nft --stateless list ruleset | sed -E '/^table .* jangada-(floating|resets)/,/^}/d; /continue comment/d'; ip rule`,
  links: 'ls /sys/class/net',
  snapshots: `if mountpoint -q ${pool}; then btrfs subvolume list ${pool} | sed '/ aside/d'; fi`,
  'loop devices': `if [ -e ${pool}.img ]; then losetup --associated ${pool}.img; fi`,
  secrets: "find /run/jangada -path '*/secrets/*' -type f",
  processes: "ps -eo comm= | sed -nE '/^(jangada|restic|btrfs|tar|containerd-shim|postgres)/p'",
  'open files': `find ${node}/fd -ignore_readdir_race -type l -printf '%l\\n' || test -d ${node}/fd`,
}

type Inventory = Entry<'inventory'>

async function takeInventory({ rack }: Site, host: string, stage: Inventory['stage']) {
  const shell = (script: string) => rack.sh(host, ['sh', '-c', script])
  const counts = (item: string) => stage !== 'before' || !bridge.test(item)
  const items: Inventory['items'] = {}
  for (const [resource, script] of Object.entries(listings))
    items[resource as Resource] = (await shell(script)).match(/\S.*/g)?.filter(counts) ?? []
  const memoryMiB = Number(await shell(`awk '/^RssAnon/ { print int($2 / 1024) }' ${node}/status`))
  return { kind: 'inventory', atMs: Date.now(), stage, host, items, memoryMiB } satisfies Inventory
}

/** The machines clean up in the background, so they get about three minutes for that. */
export async function recordInventories(
  site: Site,
  stage: Inventory['stage'],
  triesMax = 18,
): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    const all = await Promise.all(clusterHosts.map((host) => takeInventory(site, host, stage)))
    const history = [...site.history(), ...all]
    if (tries === triesMax || all.every((each) => [...leftoversIn(history, each)].length === 0)) {
      for (const each of all) site.record(each)
      return
    }
    await sleep(10_000)
  }
}

/** Saves the journals of all boots. Resolves with the lines that show a crash of a node. */
export async function saveJournals({ rack }: Site, directory: string): Promise<string[]> {
  const crashes = []
  for (const host of clusterHosts) {
    const source = path.join(rackPaths(rack.spec.stateDir).host(host), 'journal')
    const options = ['--all', '--utc', '--output=short-precise', `--directory=${source}`]
    const journal = await runOrThrow(['journalctl', ...options])
    writeFileSync(path.join(directory, `${host}.log`), journal)
    crashes.push(...(journal.match(/^.* jangada\.service: .*code=(exited|dumped).*$/gm) ?? []))
  }
  return crashes
}
