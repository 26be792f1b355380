/** A problem that a check has found, with its remedy. */

export interface Finding {
  /** Names the problem. Findings with the same name are shown as one. A condition's type is such a name. */
  readonly check: string
  /** An `error` keeps a machine or the cluster from working properly. */
  readonly severity: 'error' | 'warning'
  readonly problem: string
  readonly next: string
  /** The names of the machines. Empty for the cluster as a whole, and for a machine that checks itself. */
  readonly machines: readonly string[]
}

export const finding = (
  severity: Finding['severity'],
  check: string,
  problem: string,
  next: string,
): Finding => ({ check, severity, problem, next, machines: [] })

/** For the messages of conditions and events, which end with `. Next: REMEDY`. `source` precedes that remedy. */
export function findingOfMessage(
  severity: Finding['severity'],
  check: string,
  message: string,
  source = '',
): Finding {
  const [problem = '', next] = message.split('. Next: ')
  return finding(severity, check, problem, next ? source + next : 'jangada machines --full')
}

/** Merges the findings of each check, with the text of the first. Errors come first. */
export function groupFindings(findings: readonly Finding[]): Finding[] {
  return [...Map.groupBy(findings, ({ check }) => check).values()]
    .map((group) => ({
      ...(group[0] as Finding),
      machines: [...new Set(group.flatMap(({ machines }) => machines))].toSorted(),
    }))
    .toSorted((a, b) => Number(b.severity === 'error') - Number(a.severity === 'error'))
}
