/**
 * Runs all seeds of test/sim/seeds.sim.test.ts: the seeds that failed in the past, and 120 others. Then it runs
 * 20 seeds a second time. This takes up to half an hour on two idle cores.
 *
 *     npm run test:long -- seeds
 */
process.env['JANGADA_TEST_LONG'] = '1'
await import('../sim/seeds.sim.test.ts')
