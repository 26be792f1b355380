import t from 'tap'
import type { RebootRecord } from '../../../src/core/records/schemas/upgrade.ts'
import {
  cancelReboot,
  nextToReboot,
  resumeReboot,
  startReboot,
} from '../../../src/core/upgrade/reboot.ts'

const ids = ['a', 'b', 'c', 'd']
const machines = ids.map((id) => ({ id, name: id, role: id === 'a' ? 'leader' : 'voter' }) as const)

/** `pairs`: the owner and the standby of each set. `racks`: one letter for each machine. */
function orderOf(pairs: readonly string[], racks = 'wxyz'): string {
  const sets = pairs.map((pair) => ({ owner: pair.charAt(0), standbys: [pair.charAt(1)] }))
  const domains = new Map(ids.map((id, at) => [id, racks.charAt(at)]))
  const rebooted: string[] = []
  while (rebooted.length < ids.length) {
    const waiting = ids.filter((id) => !rebooted.includes(id))
    rebooted.push(nextToReboot({ waiting, rebooted }, machines, sets, domains)!.id)
  }
  return rebooted.join('')
}

t.test('a standby reboots before its owner, and one failure domain after the other', async (t) => {
  t.equal(orderOf([]), 'bcda')
  t.equal(orderOf(['bc']), 'cdab')
  t.equal(orderOf(['bc', 'cd', 'da']), 'adcb')
  t.equal(orderOf([], 'xyxy'), 'bdca')
})

const idle = { reboot: undefined, upgrades: [], lost: [] }
const turn = { stage: 'reboot' as const, bootId: 'first', units: [] }
const rebooting: RebootRecord = { ...startReboot(idle, ids, 0), machine: 'b', turn }

t.test('no request ends the wait for a machine that is rebooting', async (t) => {
  const situation = { ...idle, reboot: rebooting, lost: ['b'] }
  t.throws(() => startReboot(situation, ids, 0), /in progress/)
  t.has(cancelReboot(situation), { state: 'running', machine: 'b', turn })
  t.same(resumeReboot(situation), { ...rebooting, attempt: 2 })
})

t.test('a machine that has come back too late does not reboot again', async (t) => {
  const reboot = { ...rebooting, state: 'failed' } as const
  t.has(resumeReboot({ ...idle, reboot }), { state: 'running', machine: 'b', turn })
})
