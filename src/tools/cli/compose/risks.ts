/** The last lines of a deployment: what the loss of one machine would take down. */
import { isJangadaError } from '../../../base/errors.ts'
import { nameInProject } from '../../../base/units/projects.ts'
import type { RisksResponse } from '../../../node/api/projects/response-schemas.ts'
import { countText } from '../format.ts'
import type { NodeClient } from '../node-client.ts'

type Risk = RisksResponse['risks'][number]

const warningsMax = 10

/** The deployment has succeeded, so a failure of this request is only mentioned. */
export async function riskLines(node: NodeClient, project: string): Promise<string[]> {
  const { risks, hidden, isComplete } = await node
    .getProjectRisks(project)
    .catch((error: unknown): RisksResponse => {
      if (!isJangadaError(error)) throw error
      return { risks: [], hidden: 0, isComplete: false }
    })
  const notes = Map.groupBy(
    risks.filter(({ breaksPromise }) => !breaksPromise),
    causeOf,
  )
  const lines = Array.from(
    notes,
    ([cause, all]) =>
      `no failover for ${all.map(({ service }) => nameInProject(project, service)).join(', ')}${cause}`,
  )
  const broken = risks
    .filter(({ breaksPromise }) => breaksPromise)
    .toSorted((a, b) => Number(b.isOwn) - Number(a.isOwn))
  for (const risk of broken.slice(0, warningsMax))
    lines.push(
      `warning: ${risk.service} would not survive the loss of ${risk.machine ?? 'its machine'}${causeOf(risk)}`,
    )
  const others = hidden + broken.slice(warningsMax).length
  if (others > 0)
    lines.push(
      `warning: ${countText(others, 'other service')} would not survive the loss of a machine`,
    )
  if (!isComplete) lines.push('the loss of some machines was not checked')
  if (others > 0 || !isComplete)
    lines.push('next, with a token without limits: jangada machine what-if')
  return lines
}

const causeOf = ({ reason, hint }: Risk): string =>
  (reason ? `: ${reason}` : '') + (hint ? `. Next: ${hint}` : '')
