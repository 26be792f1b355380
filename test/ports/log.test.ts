import t from 'tap'
import { FailureWarning, type Log } from '../../src/ports/log.ts'

t.test('a cause is logged again only after another cause, or after a success', (t) => {
  const causes: unknown[] = []
  const log: Pick<Log, 'warn'> = { warn: (_, fields) => causes.push(fields?.['cause']) }
  const warning = new FailureWarning(log)
  for (const cause of ['full', 'full', 'read-only']) warning.failed('cannot write', { cause })
  warning.succeeded()
  warning.failed('cannot write', { cause: 'read-only' })
  t.same(causes, ['full', 'read-only', 'read-only'])
  t.end()
})
