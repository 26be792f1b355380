import t from 'tap'
import { describeError, JangadaError } from '../../src/base/errors.ts'

const errorOf = (message: string, cause?: unknown): Error => new Error(message, { cause })

t.test('the description of an error includes its causes', async (t) => {
  const error = new JangadaError('JGD_DISK_FAILED', 'no log', { cause: errorOf('no sync', 'EIO') })
  t.equal(describeError(error), 'JGD_DISK_FAILED: no log (no sync (EIO))')
  t.equal(describeError(undefined), 'undefined')
})

t.test('a cause is left out if its message is already in the description', async (t) => {
  const down = new JangadaError('JGD_ENGINE_DOWN', 'no answer: hang up', {
    cause: errorOf('hang up'),
  })
  const refused = errorOf('no connection', errorOf('refused'))
  for (const [error, text] of [
    [down, 'JGD_ENGINE_DOWN: no answer: hang up'],
    [errorOf('no pull', down), 'no pull (JGD_ENGINE_DOWN: no answer: hang up)'],
    [errorOf(`no pull: ${down.message}`, down), 'no pull: no answer: hang up'],
    [errorOf(`no pull: ${describeError(refused)}`, refused), 'no pull: no connection (refused)'],
    [errorOf('no pull: no connection', refused), 'no pull: no connection (refused)'],
    [errorOf('no pull: refused', refused), 'no pull: refused (no connection)'],
    [errorOf('no pull: refused', 'refused'), 'no pull: refused'],
    [errorOf('no pull', errorOf('')), 'no pull'],
  ] as const) {
    t.equal(describeError(error), text)
  }
})
