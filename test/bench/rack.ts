/** Starts a cluster on a rack for one benchmark, and removes it afterwards. */
import path from 'node:path'
import { bringUpCluster, type ClusterOptions } from '../../rack/cluster.ts'
import { binaryFile } from '../../rack/demo/scripts.ts'
import { onInterrupt } from '../../rack/processes/interrupt.ts'
import { rackDown, type RackOptions, rackUp } from '../../rack/lifecycle/lifecycle.ts'
import { runOrThrow } from '../../rack/processes/processes.ts'
import type { Rack } from '../../rack/rack.ts'
import { orUndefined, type RackDependencies } from '../../rack/until.ts'
import { rackDependencies } from '../rack/dependencies.ts'
import { saveLogs } from '../rack/save-logs.ts'
import { withCurrentGrammar } from './baseline.ts'

/** The number of racks that this process has started. Two may be up at the same time. */
let rackCount = 0

export interface BenchRackOptions extends ClusterOptions {
  readonly hosts: number
  /** The blank machines (virtual machines without an operating system). They are switched off at first. */
  readonly blanks?: RackOptions['blanks']
  /** The path of a binary to use instead of the one that was just built. */
  readonly binary?: string
}

export async function withRack<T>(
  options: BenchRackOptions,
  work: (rack: Rack) => Promise<T>,
): Promise<T> {
  const deps = rackDependencies()
  rackCount += 1
  const name = `bench${process.pid}n${rackCount}`
  const { hosts, blanks = 0, binary = binaryFile, ...cluster } = options
  const release = onInterrupt(deps.clock, () => takeDown(deps, name))
  try {
    const rack = await rackUp(deps, {
      name,
      hosts,
      blanks,
      binary: await withCurrentGrammar(binary),
    })
    await bringUpCluster(rack, cluster)
    return await work(rack)
  } catch (error) {
    await orUndefined(saveLogs(name, name))
    throw error
  } finally {
    await takeDown(deps, name)
    release()
  }
}

/**
 * Removing a host with hundreds of containers may take longer than the time limit of one attempt.
 */
const downTriesMax = 5

async function takeDown(deps: RackDependencies, name: string): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    try {
      await rackDown(deps, { name })
      return
    } catch (error) {
      if (tries === downTriesMax) throw error
    }
  }
}

const buildMsMax = 300_000

/** Builds the binary, so that a bench measures the current code. */
export const buildBinary = (): Promise<string> => {
  const script = path.join(import.meta.dirname, '../../scripts/build.mjs')
  return runOrThrow([process.execPath, script], { timeoutMs: buildMsMax })
}
