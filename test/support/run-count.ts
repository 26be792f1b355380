/** Reduces the number of runs of slow randomized tests in quick mode. */

/** `npm run test:unit` sets this variable. */
export const isQuick = process.env['JANGADA_TEST_QUICK'] === '1'

/**
 * Scales a number of runs, or a threshold that depends on that number. `npm run test:unit` executes only the first
 * quarter of the runs. All runs are executed by `npm test`, by `npm run test:long -- randomized`, and when a test file
 * is started directly.
 */
export const scaled = (fullCount: number): number =>
  isQuick ? Math.ceil(fullCount / 4) : fullCount
