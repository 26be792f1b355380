/** Measures what some work costs a leader, beyond what it costs to be idle for as long. */
import { setTimeout as pause } from 'node:timers/promises'
import type { Usage } from '../scale/usage.ts'

export interface Workload {
  readonly machines: number
  readonly units: number
  readonly idleSeconds: number
}

/** Processor time for each unit, in microseconds. */
export interface Cost {
  readonly mainThread: number
  readonly process: number
}

/** The last reports reach the leader after the last container runs. */
const aftermathMs = 3000

export async function costOf(
  { units, idleSeconds }: Workload,
  readLeader: () => Promise<Usage>,
  work: () => Promise<unknown>,
): Promise<Cost> {
  const read = async () => ({ ...(await readLeader()), atMs: performance.now() })
  await pause(idleSeconds * 500)
  const idleFrom = await read()
  await pause(idleSeconds * 1000)
  const before = await read()
  await work()
  await pause(aftermathMs)
  const after = await read()
  const perUnit = (key: 'mainThreadMs' | 'cpuMs'): number => {
    const idleShare = (before[key] - idleFrom[key]) / (before.atMs - idleFrom.atMs)
    const idleMs = idleShare * (after.atMs - before.atMs)
    return (1000 * (after[key] - before[key] - idleMs)) / units
  }
  return { mainThread: perUnit('mainThreadMs'), process: perUnit('cpuMs') }
}
