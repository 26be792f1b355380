/**
 * Runs all seeds of test/sim/slow-answers.sim.test.ts. A seed takes four seconds on one core.
 *
 *     npm run test:long -- slow-answers
 */
process.env['JANGADA_TEST_LONG'] = '1'
await import('../sim/slow-answers.sim.test.ts')
