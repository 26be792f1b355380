/** Reduces the number of runs of slow randomized tests in quick mode. */

/** `npm run test:unit` sets this variable. */
export const isQuick = process.env['JANGADA_TEST_QUICK'] === '1'

/**
 * Scales a number of runs, or a threshold that depends on it. `npm run test:unit` executes only the first quarter of
 * the runs.
 * `npm test`, `npm run test:long -- randomized` and a test file that is started directly execute all of them.
 */
export const scaled = (fullCount: number): number =>
  isQuick ? Math.ceil(fullCount / 4) : fullCount
