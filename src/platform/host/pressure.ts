/** Reads from the kernel how much the processes of a machine wait. */
import path from 'node:path'
import type { HostPressure } from '../../base/machines/usage.ts'
import { readKernelFile } from './kernel-files.ts'

/** `root` is `/`, or a directory with a `proc` in it. */
export async function readHostPressure(root: string): Promise<HostPressure | undefined> {
  const read = (name: string): Promise<string> =>
    readKernelFile(path.join(root, 'proc', name)).catch(() => '')
  const load = Number.parseFloat(await read('loadavg'))
  // The load is that of the whole kernel, so all its processors count, even if this process may use only some.
  const cpus = (await read('stat')).match(/^cpu\d/gm)?.length
  if (Number.isNaN(load) || cpus === undefined) return undefined
  const percentOf = async (name: string, line: 'some' | 'full'): Promise<number> =>
    Number(new RegExp(`^${line} .*avg60=([\\d.]+)`, 'm').exec(await read(`pressure/${name}`))?.[1])
  const stalled = {
    processor: await percentOf('cpu', 'some'),
    memory: await percentOf('memory', 'full'),
    disk: await percentOf('io', 'full'),
  }
  const isKnown = Object.values(stalled).every(Number.isFinite)
  return { load, cpus, stalledPercent: isKnown ? stalled : undefined }
}
