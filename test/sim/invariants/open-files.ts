/** Whatever has failed before, a node keeps only the files open to which it appends. */
import path from 'node:path'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds } from './invariant.ts'

/** The log has its current segment and the next one. Each audit log has its newest file. */
function openFilesMax(directory: string): number {
  if (directory === 'wal/segments') return 2
  return directory.startsWith('audit/') ? 1 : 0
}

/** Checks the files that are open both before and after `wait`. Any other file was merely in use. */
export async function checkOpenFiles(
  cluster: SimulatedCluster,
  wait: () => Promise<unknown>,
): Promise<void> {
  const before = new Set(cluster.machines.flatMap(({ disk }) => disk.openFiles))
  await wait()
  for (const { name, disk } of cluster.machines) {
    const paths = disk.openFiles.filter((file) => before.has(file)).map((file) => file.path)
    for (const [directory, files] of Map.groupBy(paths, (each) => path.dirname(each))) {
      const isAllowed = files.length <= openFilesMax(directory)
      assertHolds(isAllowed, 'open files', `${name} has not closed ${files.join(', ')}`)
    }
  }
}
