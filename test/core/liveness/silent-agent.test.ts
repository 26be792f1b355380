import t from 'tap'
import { isAgentSilent, agentSilentMs } from '../../../src/core/liveness/silent-agent.ts'

t.test(
  'an agent counts as silent only after a leader has waited long enough for a heartbeat',
  async (t) => {
    const isSilentAt = (lastHeartbeatMs: number | undefined, nowMs: number): boolean | undefined =>
      isAgentSilent({ lastHeartbeatMs, electedMs: 1000, nowMs })
    t.equal(isSilentAt(1500, 2000), false)
    t.equal(
      isSilentAt(undefined, 2000),
      undefined,
      'a new leader might not have received a heartbeat yet',
    )
    t.equal(isSilentAt(-agentSilentMs, 2000), undefined)
    t.equal(isSilentAt(undefined, 1000 + agentSilentMs), true)
    t.equal(isSilentAt(1500, 1500 + agentSilentMs), true)
    t.equal(isSilentAt(60_000, 60_001), false, 'the machine was switched on again')
  },
)
