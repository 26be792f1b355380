import type { PullLimits, PullOptions } from '../../src/ports/engine/images.ts'

/** Options for a pull that has no limits other than the given ones. */
export const pullOptions = (
  limits: Partial<PullLimits> = {},
  rest: Partial<Omit<PullOptions, 'limits'>> = {},
): PullOptions => ({
  limits: {
    totalMs: Infinity,
    registryResponseMs: Infinity,
    downloadQueueMs: Infinity,
    stallMs: Infinity,
    ...limits,
  },
  signal: new AbortController().signal,
  onProgress: () => undefined,
  ...rest,
})
