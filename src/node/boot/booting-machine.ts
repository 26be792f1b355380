/** Finds the id of a machine that asks for its boot script. */
import { isBootOf } from '../../base/machines/identity.ts'
import { type Uuid, uuidForms } from '../../core/netboot/hardware.ts'
import type { AdmissionRecord } from '../../core/records/schemas/trust.ts'
import { admissionsByMac, isApproved } from '../../core/trust/admission.ts'
import { machineIdCandidates } from '../../core/trust/machine-id.ts'

/**
 * The ids that the machine may have, the most likely first. The request alone does not give the id: the UUID may be
 * missing or in either byte order, and the id may come from another network card or from an earlier mainboard.
 */
export function idsOfBootingMachine(
  { mac, uuid }: { readonly mac: string; readonly uuid: Uuid | undefined },
  admissions: readonly AdmissionRecord[],
): readonly string[] {
  const derivedIds: readonly string[] = [
    ...(uuid === undefined ? [] : uuidForms(uuid)).flatMap((form) =>
      machineIdCandidates({ uuid: form, macs: [] }),
    ),
    ...machineIdCandidates({ uuid: undefined, macs: [mac] }),
  ]
  // A machine with a new mainboard may still own its disk, so its main card is enough.
  const matches = (hardware: AdmissionRecord['admittedHardware']): boolean =>
    hardware !== undefined && (hardware.macs[0] === mac || isBootOf({ mac, uuid }, hardware))
  const withCard = admissions.filter((each) => matches(each) || matches(each.admittedHardware))
  // Prefer admitted machines, because a machine that is not admitted may have reported another machine's network card.
  const admitted = withCard.filter(isApproved)
  const knownId =
    derivedIds.find((id) => hasId(admitted, id)) ??
    admissionsByMac(admitted).get(mac)?.machineId ??
    derivedIds.find((id) => hasId(withCard, id))
  // Some manufacturers give one UUID to many machines, so an admission without this network card is another machine's.
  return knownId === undefined ? derivedIds.filter((id) => !hasId(admissions, id)) : [knownId]
}

const hasId = (admissions: readonly AdmissionRecord[], id: string): boolean =>
  admissions.some(({ machineId }) => machineId === id)
