/**
 * Gives containers the same limit of open files on every machine. Without one, a container inherits the limit of
 * containerd, which is 1,024 or a billion, depending on its package. `docs/decisions/engine.md` explains the numbers.
 */
import type { Ulimit } from '../../base/units/container-spec.ts'

const softLimit = 65_536
const hardLimit = 524_288

/** Adds `nofile` unless `limits` has it. `openFilesMax` is the highest limit that the engine can set. */
export function withOpenFilesLimit(
  limits: readonly Ulimit[],
  openFilesMax: number,
): readonly Ulimit[] {
  if (limits.some(({ Name }) => Name === 'nofile')) return limits
  const hard = Math.min(hardLimit, openFilesMax)
  return [...limits, { Name: 'nofile', Soft: Math.min(softLimit, hard), Hard: hard }]
}
