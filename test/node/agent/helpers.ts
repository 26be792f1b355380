import type { AgentFixture } from './fixture.ts'

/** The units that the agent has reported so far, each once. */
export const reportedUnits = (fixture: AgentFixture): string[] => [
  ...new Set(
    fixture.reports.map((report) => (report.kind === 'gone' ? report.unit : report.state.unit)),
  ),
]
