/** `npm run bench -- dashboard` measures how fast the dashboard and the logs show what happens in the cluster. */
import type { Figure } from '../figures.ts'
import { benchLargeDashboard } from './large.ts'
import { benchLogs } from './logs.ts'
import { benchDashboardOnRack } from './on-rack.ts'

type Measurement = (runs: number, progress: (line: string) => void) => Promise<readonly Figure[]>

const measurements: Readonly<Record<string, Measurement>> = {
  rack: (_runs, progress) => benchDashboardOnRack(progress),
  large: (_runs, progress) => benchLargeDashboard(progress),
  logs: benchLogs,
}

export interface DashboardBenchOptions {
  readonly runs: number
  /** The names of the measurements to take. Undefined means all. */
  readonly only: readonly string[] | undefined
}

export async function benchDashboard(
  { runs, only = Object.keys(measurements) }: DashboardBenchOptions,
  progress: (line: string) => void,
): Promise<Figure[]> {
  const figures: Figure[] = []
  for (const name of only) {
    const measure = measurements[name]
    if (measure === undefined)
      throw new Error(`--only takes ${Object.keys(measurements).join(', ')}`)
    figures.push(...(await measure(runs, progress)))
  }
  return figures
}
