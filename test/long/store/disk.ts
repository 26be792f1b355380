/**
 * Simulates repeated power cuts on a member under load, with a real ext4 file system: the file
 * system is shut down without a sync and mounted again, and the member restarts with the remaining
 * data. Each client increments a counter in its own key. So a key's value and its write count
 * show whether an acknowledged write was lost or applied twice.
 *
 *     npm run test:long -- disk [--rounds 100] [--clients 64] [--seed N]      (as root)
 */
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { SeededRandom } from '../../support/random.ts'
import { LoopDisk, restartInOwnMountNamespace } from '../../support/loop-disk.ts'
import { MemberProcess } from '../../support/member-process.ts'

restartInOwnMountNamespace(import.meta.filename)

const { values: options } = parseArgs({
  options: {
    rounds: { type: 'string', default: '100' },
    clients: { type: 'string', default: '64' },
    seed: { type: 'string', default: '1' },
  },
})
const rounds = Number(options.rounds)
const clients = Number(options.clients)
const random = new SeededRandom(Number(options.seed))

const workMsMin = 200
const workMsMax = 1500
/** A member that has lost its disk must exit within this time. */
const exitMsMax = 20_000
const sizes = { segmentBytes: 2 * 1024 * 1024, entriesBetweenSnapshots: 3000 }

interface Totals {
  acknowledged: number
  /** Writes that are stored although they were not acknowledged before the power loss. */
  unacknowledgedWrites: number
  tornTails: number
  killed: number
  workMs: number
}

/** The last acknowledged value of each client, over all rounds. */
const acknowledged = new Map<string, number>()

async function checkState(member: MemberProcess, totals: Totals): Promise<void> {
  await member.until(() => member.events.some(({ kind }) => kind !== 'log'))
  if (member.events.some(({ kind }) => kind === 'without member')) {
    throw new Error(`the log was refused: ${JSON.stringify(member.logged)}`)
  }
  const { id, values } = await member.firstEvent('member')
  if (id !== 1) throw new Error(`member ${id} runs instead of member 1`)
  for (const [client, n] of acknowledged) {
    const { value = 0, version = 0 } = values[client] ?? {}
    if (value < n)
      throw new Error(`client ${client}: ${n} was acknowledged, but the value is ${value}`)
    if (version !== value) throw new Error(`client ${client}: ${value} in ${version} writes`)
    totals.unacknowledgedWrites += value - n
  }
  totals.tornTails += member.logged.filter(({ repair }) => repair?.includes('incomplete')).length
}

async function runRound(disk: LoopDisk, create: boolean, totals: Totals): Promise<void> {
  const member = new MemberProcess(disk.directory, { create, clients, sizes })
  try {
    await checkState(member, totals)
    await member.waitForWrites(1)
    const workMs = random.integer(workMsMin, workMsMax)
    await pause(workMs)
    totals.workMs += workMs
    disk.shutdown()
    if (random.chance(0.25)) {
      await member.kill()
      totals.killed += 1
    } else if (!(await exitsByItself(member))) throw new Error('the member did not exit')
  } finally {
    await member.kill()
  }
  totals.acknowledged += member.acknowledgements
  for (const [client, n] of member.acknowledged) acknowledged.set(client, n)
  disk.unmount()
  disk.mount()
}

async function exitsByItself(member: MemberProcess): Promise<boolean> {
  const cancel = new AbortController()
  const timeout = pause(exitMsMax, false, { signal: cancel.signal }).catch(() => false)
  const ended = await Promise.race([member.exited.then(() => true), timeout])
  cancel.abort()
  return ended
}

async function main(): Promise<void> {
  const totals = { acknowledged: 0, unacknowledgedWrites: 0, tornTails: 0, killed: 0, workMs: 0 }
  const disk = new LoopDisk({ megabytes: 256 })
  try {
    for (let at = 1; at <= rounds; at += 1) {
      await runRound(disk, at === 1, totals)
      if (at % 10 === 0) process.stdout.write(`${at} rounds, ${totals.acknowledged} writes\n`)
    }
    const last = new MemberProcess(disk.directory, { sizes })
    await checkState(last, totals)
    await last.stop()
  } finally {
    disk.remove()
  }
  const perSecond = Math.round(totals.acknowledged / (totals.workMs / 1000))
  process.stdout.write(
    `${rounds} rounds with ${clients} clients: ${totals.acknowledged} writes acknowledged ` +
      `(${perSecond} a second), none lost and none repeated; ` +
      `${totals.unacknowledgedWrites} stored without an acknowledgement; ` +
      `${totals.tornTails} torn writes cut off; the process was also killed ${totals.killed} times\n`,
  )
}

await main()
