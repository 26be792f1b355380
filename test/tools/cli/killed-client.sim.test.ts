/** `npm run test:long -- stacks` runs this story with many seeds. */
import t from 'tap'
import { runKilledClientStory } from './killed-client-story.ts'

t.test('an update, a rollback, a restart and "down" finish although their client is killed', (t) =>
  t.resolves(runKilledClientStory(2)),
)

t.test('an automatic rollback, a stop and a start finish although their client is killed', (t) =>
  t.resolves(runKilledClientStory(1)),
)

t.test('changes of several instances finish although their client is killed', (t) =>
  t.resolves(runKilledClientStory(3)),
)
