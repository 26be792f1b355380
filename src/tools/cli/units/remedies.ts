/** Suggests remedies for a unit that no machine can run. */
import type { WhyResponse } from '../../../node/api/response-schemas.ts'

/** The maximum number of remedies to show. The operator needs to apply only one of them. */
const remediesMax = 3

/** Lines with one remedy for each reason, in the order of the machines. */
export function remedyLines(machines: WhyResponse['machines']): readonly string[] {
  return remediesOf(machines).map((remedy, at) =>
    at === 0 ? `next: ${remedy}` : `  or: ${remedy}`,
  )
}

function remediesOf(machines: WhyResponse['machines']): readonly string[] {
  if (machines.length === 0) return ['add a machine; "jangada token add" prints the join command']
  const onePerReason = [...Map.groupBy(machines, ({ reason }) => reason).values()].map(
    ([each]) => each,
  )
  return [...new Set(onePerReason.flatMap((each) => each?.remedy ?? []))].slice(0, remediesMax)
}
