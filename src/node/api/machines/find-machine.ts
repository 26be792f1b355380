/** Finds a machine by its id, by a prefix of its id, or by its name. */
import { JangadaError } from '../../../base/errors.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../../core/records/schemas/trust.ts'
import { isApproved } from '../../../core/trust/admission.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'

/** The minimum length of an id prefix. The prefix must also be unique. */
const idDigitsMin = 4
const idPrefixPattern = new RegExp(`^[0-9a-f]{${idDigitsMin},32}$`)

interface MachineNames {
  readonly id: string
  readonly name: string
  /**
   * If false, the machine is found only when no admitted machine matches. A machine that is not admitted can claim any
   * name and id.
   */
  readonly isAdmitted?: boolean
}

export const namesOf = (admission: AdmissionRecord): MachineNames => ({
  id: admission.machineId,
  name: admission.name,
  isAdmitted: isApproved(admission),
})

const isPrefixOf = (id: string, text: string): boolean =>
  idPrefixPattern.test(text) && id.startsWith(text)

export const isNamedBy = ({ id, name }: MachineNames, text: string): boolean =>
  name === text || id === text || isPrefixOf(id, text)

/** Ignores machines that have left. Throws JGD_NOT_FOUND or JGD_CONFLICT. */
export function findMachine(
  records: Pick<ClusterRecords, 'machines'>,
  text: string,
): MachineRecord {
  return findByIdOrName(
    [...records.machines.values()].filter(({ status }) => status !== 'left'),
    text,
    ({ id, name }) => ({ id, name }),
    { noMatch: `the cluster has no machine ${text}`, hint: 'jangada machines --full' },
  )
}

/**
 * Finds the item in `all` whose machine matches `text`. Throws JGD_CONFLICT if several items match, and JGD_NOT_FOUND
 * with the message `noMatch` if none does. If `all` has only some of the machines, `allIds` must have the others, because
 * the operator may have meant one of them by an id prefix.
 */
export function findByIdOrName<T>(
  all: readonly T[],
  text: string,
  identify: (item: T) => MachineNames,
  { noMatch, hint }: { readonly noMatch: string; readonly hint: string },
  allIds: readonly string[] = [],
): T {
  const matches = all.filter((item) => isNamedBy(identify(item), text))
  const admitted = matches.filter((item) => identify(item).isAdmitted !== false)
  const [first, second] = admitted.length > 0 ? admitted : matches
  if (first === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', noMatch, { hint })
  }
  const { id } = identify(first)
  if (second !== undefined || allIds.some((other) => other !== id && isPrefixOf(other, text))) {
    throw new JangadaError('JGD_CONFLICT', `more than one machine matches ${text}`, {
      hint: `use its id: ${hint}`,
    })
  }
  return first
}
