/**
 * By default, unit listings leave out job instances, because a job can create and remove thousands of these
 * units.
 */
import type { TableArguments } from '../output.ts'

export const allOption = {
  all: { alias: 'a', type: 'boolean', describe: 'Also list the instances of jobs' },
} as const

/** Returns the rows to print. Says on standard error how many are left out. */
export function withoutJobInstances<Row extends { readonly job?: string }>(
  {
    environment,
    all,
  }: Pick<TableArguments, 'environment'> & { readonly all?: boolean | undefined },
  rows: readonly Row[],
): readonly Row[] {
  const listed = all === true ? rows : rows.filter(({ job }) => job === undefined)
  const count = rows.length - listed.length
  const hidden = count === 1 ? '1 instance of a job is' : `${count} instances of jobs are`
  if (count > 0) environment.stderr([`${hidden} not listed: see "jangada job ls", or add --all`])
  return listed
}
