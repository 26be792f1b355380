import { mkdir, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { nodeService } from '../../rack/cluster.ts'
import { openRack } from '../../rack/lifecycle/lifecycle.ts'
import { orUndefined } from '../../rack/until.ts'
import { rackDependencies } from './dependencies.ts'

const savedLogLines = 2000

/** Copies the logs of the nodes, the engines and the blank machines to `.cache/failed-racks/TEST`. */
export async function saveLogs(rackName: string, test: string): Promise<void> {
  const rack = await openRack(rackDependencies(), { name: rackName })
  const directory = path.join(import.meta.dirname, '../../.cache/failed-racks', test)
  await mkdir(directory, { recursive: true })
  for (const { name } of [...rack.spec.hosts, ...rack.spec.blanks]) {
    const log = await orUndefined(rack.logs(name, nodeService, savedLogLines))
    if (log !== undefined) await writeFile(path.join(directory, `${name}.log`), log)
  }
  for (const { name } of rack.spec.hosts) {
    const log = await orUndefined(rack.logs(name, 'docker', savedLogLines))
    if (log !== undefined) await writeFile(path.join(directory, `${name}.docker.log`), log)
  }
  process.stderr.write(`${test}: the logs of its machines are in ${directory}\n`)
}
