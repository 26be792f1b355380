/** A round of a soak: an operation, and one or two faults while it runs. The seed decides the plan, but not the timing. */
import { setTimeout as sleep } from 'node:timers/promises'
import { jangadaPath } from '../../rack/cluster.ts'
import { clusterHosts } from '../long/machines/https-site.ts'
import { waitFor, waitForLeader } from '../scenarios/rack-fixture.ts'
import { ownerOf, waitForVolume } from '../scenarios/volume-fixture.ts'
import type { SeededRandom } from '../support/random.ts'
import type { Faults } from './faults.ts'
import type { Site } from './site.ts'

/** `TARGET` stands for a machine. The first fault begins within `usualMs`. `undo` is repeated until it succeeds. */
const operations: Readonly<Record<string, { script: string; usualMs: number; undo?: string }>> = {
  update: { script: 'echo "// $(date)" >>web/page.js; jangada compose up', usualMs: 25_000 },
  rollback: { script: 'jangada compose rollback', usualMs: 12_000 },
  'changed secret': { script: 'date >key.txt; jangada compose up', usualMs: 15_000 },
  drain: {
    script: 'jangada machine drain TARGET',
    usualMs: 6000,
    undo: 'jangada machine undrain TARGET',
  },
  move: { script: 'jangada volume move shop_db', usualMs: 5000 },
  backup: { script: 'jangada backup run', usualMs: 10_000 },
  restore: {
    script: 'jangada backup restore --volume shop_db --existing replace',
    usualMs: 12_000,
  },
  reboot: { script: 'jangada machine reboot --all', usualMs: 60_000 },
  upgrade: {
    // Appended bytes make another build with the same behaviour.
    script: `date | cat ${jangadaPath} - >../next
      jangada cluster upgrade ../next --sha256 $(openssl sha256 -r ../next | cut -c-64) --interval 0s --yes`,
    usualMs: 25_000,
  },
}

export const operationNames = Object.keys(operations)

/** The owner of the volume is hit most often. */
const roles = ['owner', 'owner', 'standby', 'third', 'leader'] as const
type Role = (typeof roles)[number]

/** Below the time of a failover, around it, and long enough for alerts. */
const durationsMs = [
  [1000, 20_000],
  [20_000, 45_000],
  [45_000, 90_000],
] as const

export interface Round {
  readonly operation: string
  readonly target: Role
  readonly faults: readonly { name: string; victims: Role[]; afterMs: number; lastsMs: number }[]
}

/** Each name comes once before any comes again. */
function* deal(random: SeededRandom, names: readonly string[]): Generator<string, never> {
  for (;;) yield* random.shuffle(names)
}

export function* planRounds(
  random: SeededRandom,
  chosen: Readonly<Record<'operation' | 'fault', readonly string[]>>,
): Iterable<Round> {
  const faultNames = deal(random, chosen.fault)
  for (const operation of deal(random, chosen.operation)) {
    const faults = Array.from({ length: random.integer(1, 2) }, () => {
      const [shortestMs, longestMs] = random.pick(durationsMs)
      return {
        name: faultNames.next().value,
        victims: random.shuffle(roles),
        afterMs: random.integer(500, operations[operation]!.usualMs),
        lastsMs: random.integer(shortestMs, longestMs),
      }
    })
    yield { operation, target: random.pick(roles), faults }
  }
}

export async function readRoles({ rack }: Site): Promise<Record<Role, string>> {
  const owner = await ownerOf(rack, 'shop_db')
  const standby = await waitForVolume(
    rack,
    'shop_db',
    'has a standby',
    ({ copies }) => copies?.standbys[0]?.machineName,
  )
  const third = clusterHosts.find((host) => host !== owner && host !== standby)!
  return { owner, standby, third, leader: await waitForLeader(rack, 'n1') }
}

/** The command may fail, or die with its machine. */
export async function playRound(site: Site, faults: Faults, round: Round): Promise<void> {
  const hostOf = await readRoles(site)
  site.record({ kind: 'note', text: `roles: ${JSON.stringify(hostOf)}` })
  const { script, undo } = operations[round.operation]!
  const hostsOf = (victims: readonly Role[]) => [...new Set(victims.map((role) => hostOf[role]))]
  // The first fault spares the operator's machine if it can. Otherwise, many operations would never begin.
  const host = hostsOf(round.faults[0]!.victims).at(-1)!
  const attempt = (text: string, name?: string) =>
    site.attempt(host, text.replace('TARGET', hostOf[round.target]), name)

  const command = attempt(script, round.operation)
  for (const { name, victims, afterMs, lastsMs } of round.faults) {
    await sleep(afterMs)
    await faults.inject(name, hostsOf(victims), lastsMs)
  }
  await command
  if (undo !== undefined)
    await waitFor(site.rack, undo, async () => (await attempt(undo)).code === 0, 3000)
}
