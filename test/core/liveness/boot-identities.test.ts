import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import { BootIdentities, type IdentityCheck } from '../../../src/core/liveness/boot-identities.ts'

const machine = machineId('a'.repeat(32))
/** After this long without heartbeats, a machine has certainly fenced (stopped) its units. */
const silentMs = 3000

function newCheck(): (
  bootId: string,
  receivedMs: number,
  announcedStop?: boolean,
) => IdentityCheck {
  const identities = new BootIdentities(() => silentMs)
  return (bootId, receivedMs, announcedStop = false) =>
    identities.check(machine, { bootId, receivedMs, announcedStop, address: undefined })
}

t.test('when a machine and its clone both send heartbeats, only the first one is accepted', (t) => {
  const check = newCheck()
  t.equal(check('original', 0), 'accepted')
  t.equal(check('copy', 100), 'pending')
  t.equal(check('original', 250), 'accepted')
  t.equal(
    check('copy', 350),
    'pending',
    "the original's last heartbeat may have been sent before the copy's first, and arrived late",
  )
  t.equal(check('original', 500), 'accepted')
  t.equal(check('copy', 600), 'duplicate')
  t.equal(check('original', 750), 'accepted')
  t.end()
})

t.test('a restarted machine is accepted once its old units have surely stopped', (t) => {
  const check = newCheck()
  check('first boot', 0)
  t.equal(check('second boot', 2000), 'pending')
  t.equal(check('second boot', silentMs), 'pending')
  t.equal(check('second boot', silentMs + 1), 'accepted')
  t.equal(check('first boot', silentMs + 2), 'pending', 'the earlier boot is no longer accepted')
  t.end()
})

t.test('after an announced stop, the next boot is accepted immediately', (t) => {
  const check = newCheck()
  check('first boot', 0)
  check('first boot', 100, true)
  t.equal(
    check('first boot', 50),
    'accepted',
    'a heartbeat that arrives out of order does not cancel the announced stop',
  )
  t.equal(check('second boot', 200), 'accepted')
  t.end()
})
