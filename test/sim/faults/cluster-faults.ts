/**
 * Operator commands that the simulation injects like faults, while other faults are active: a leadership transfer, and
 * a change of the number of voters.
 */
import { clusterSettings } from '../../../src/core/records/keyspace.ts'
import { voterTargets } from '../shape.ts'
import type { FaultTools } from './tools.ts'

export const clusterFaults = {
  'leader transfer': (tools: FaultTools): boolean => {
    const { leader, timeline } = tools.cluster
    const core = leader?.machine.process?.core
    if (leader === undefined || core === undefined || leader.machine.isPaused) return false
    const others = core.voters().filter((id) => id !== core.memberId)
    if (others.length === 0) return false
    const to = tools.random.pick(others)
    timeline.addLine('operators', `transfer leadership from ${leader.machine.name} to member ${to}`)
    core.transferTo(to)
    return true
  },
  /**
   * Changes the number of voters, but not while a member is lost: a smaller cluster could lose its majority.
   */
  'other voters': (tools: FaultTools): boolean => {
    const { leader, machines, records, timeline, voterTarget } = tools.cluster
    const eligible = machines.filter(({ spec }) => spec.roleCeiling === 'voter').length
    const possible = voterTargets.filter((each) => each !== voterTarget && each <= eligible)
    const item = records.get(clusterSettings.key('cluster'))
    const record = item === undefined ? undefined : clusterSettings.read(item)
    if (leader === undefined || record === undefined || possible.length === 0) return false
    if (!tools.memberRiskLimit.canLose(leader.machine)) return false
    const target = tools.random.pick(possible)
    timeline.addLine('operators', `set the number of voters to ${target}`)
    const { key, modRevision, value } = record
    const change = leader.store.transact({
      compare: [{ target: 'modRevision', key, is: '=', to: modRevision }],
      then: [clusterSettings.put({ ...value, voters: target }, 'cluster')],
      otherwise: [],
    })
    // A failed write is harmless, because the checks read the expected number of voters from the settings.
    change.catch(() => undefined)
    return true
  },
} as const
