/**
 * Cuts the leader's network link (no peer receives a FIN), and measures the time
 * until a write on another machine is committed. No container moves here; the bench `failover`
 * measures container moves.
 */
import { performance } from 'node:perf_hooks'
import { setTimeout as pause } from 'node:timers/promises'
import { leaderOf, waitForStatus, votersOf } from '../../rack/demo/expected-state.ts'
import { statusOf } from '../../rack/demo/view.ts'
import type { Rack } from '../../rack/rack.ts'
import { openHttp } from './consensus/http-connection.ts'
import { type Figure, median, quantile } from './figures.ts'
import { withRack } from './rack.ts'

/** The interval between writes, whether or not the earlier writes have finished. */
const tryEveryMs = 5
const timeoutMs = 10_000
/** The pause before each cut, after all three machines are voters again. */
const settleMs = 1000

export function benchLeaderLoss(
  cuts: number,
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  return withRack({ hosts: 3 }, async (rack) => {
    const [first = ''] = rack.spec.hosts.map(({ name }) => name)
    await waitForStatus(rack, first, 'three voters', (status) => votersOf(status).length === 3)
    const samples: number[] = []
    for (let cut = 1; cut <= cuts; cut += 1) {
      await pause(settleMs)
      const leader = leaderOf(await statusOf(rack, first))
      const others = rack.spec.hosts.map(({ name }) => name).filter((name) => name !== leader)
      const host = others[cut % others.length] ?? ''
      const afterMs = await cutAndWrite(rack, leader, host, cut)
      samples.push(afterMs)
      progress(
        `cut ${cut} of ${cuts}: ${leader}, a write on ${host} after ${afterMs.toFixed(0)} ms`,
      )
      await rack.reconnect(leader)
      await waitForStatus(rack, leader, `${leader} follows`, ({ stale, leader: newLeader }) => {
        return stale === false && newLeader !== null && newLeader.name !== leader
      })
    }
    const name = 'leader lost → next committed write'
    return [
      { name: `${name}: median`, unit: 'ms', value: median(samples), goal: 250, samples },
      { name: `${name}: p99`, unit: 'ms', value: quantile(samples, 0.99), goal: 600, samples },
    ]
  })
}

/** The time from the cut to the first acknowledgement of a write that began after the cut. */
async function cutAndWrite(rack: Rack, leader: string, host: string, cut: number): Promise<number> {
  const socket = `/proc/${await rack.initPid(host)}/root/run/jangada/jangada.sock`
  await rack.cut(leader)
  const cutMs = performance.now()
  return new Promise((resolve, reject) => {
    let tries = 0
    const timer = setInterval(() => {
      tries += 1
      const key = `leader-loss-${cut}-${tries}`
      void writeOnce(socket, key).then((isAcknowledged) => {
        if (!isAcknowledged) return
        clearInterval(timer)
        resolve(performance.now() - cutMs)
      })
      if (performance.now() - cutMs < timeoutMs) return
      clearInterval(timer)
      reject(new Error(`no write was committed for ${timeoutMs / 1000} s after the cut`))
    }, tryEveryMs)
  })
}

async function writeOnce(path: string, key: string): Promise<boolean> {
  try {
    const connection = await openHttp({ kind: 'socket', path }, undefined)
    try {
      return await connection.request({ keys: [key], value: 'after' })
    } finally {
      connection.close()
    }
  } catch {
    return false
  }
}
