/** Reads what processes have used so far. */
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import type { Rack } from '../../../rack/rack.ts'

/** The unit of the times in /proc/PID/stat. */
const tickMs = 10

export interface Usage {
  /** Includes the programs that the process has run. */
  readonly cpuMs: number
  readonly mainThreadMs: number
  /** Private memory. */
  readonly megabytes: number
}

export async function usageOfService(rack: Rack, host: string, service: string): Promise<Usage> {
  const init = await rack.initPid(host)
  const pid = await rack.servicePid(host, service)
  return usageOf([`/proc/${init}/root/proc/${pid}`])
}

/** The sum for several processes, each given by its directory in /proc. */
export async function usageOf(directories: readonly string[]): Promise<Usage> {
  const usage = { cpuMs: 0, mainThreadMs: 0, megabytes: 0 }
  for (const directory of directories) {
    const read = (file: string) => readFile(path.join(directory, file), 'utf8')
    for (const ticks of (await read('stat')).split(' ').slice(13, 17))
      usage.cpuMs += Number(ticks) * tickMs
    const [nanoseconds] = (await read('schedstat')).split(' ')
    usage.mainThreadMs += Number(nanoseconds) / 1e6
    const [, kibibytes] = /^RssAnon:\s+(\d+)/m.exec(await read('status')) ?? []
    usage.megabytes += (Number(kibibytes) * 1024) / 1e6
  }
  return usage
}
