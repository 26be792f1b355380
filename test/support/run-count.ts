/** The number of runs of a randomized test that takes long. */

/** `npm run test:unit` sets this variable. */
export const isQuick = process.env['JANGADA_TEST_QUICK'] === '1'

/**
 * Scales a number of runs, or a threshold that depends on it. `npm run test:unit` makes the first quarter of the runs.
 * `npm test`, `npm run test:long -- randomized` and a file that runs alone make all of them.
 */
export const scaled = (fullCount: number): number =>
  isQuick ? Math.ceil(fullCount / 4) : fullCount
