/**
 * Runs all seeds of test/sim/slow-answers.sim.test.ts.
 *
 *     npm run test:long -- slow-answers
 */
process.env['JANGADA_TEST_LONG'] = '1'
await import('../sim/slow-answers.sim.test.ts')
