/**
 * Replaces `tap` in the processes of test-worker.mjs. The export is always the tap subtest of the file that is
 * currently running.
 */
export { testOfFile as default } from './test-worker.mjs'
