/** A worker chooses its address itself. With a certificate for that of a voter, it could collect the voter's tokens. */
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import type { MachineId } from '../../base/ids.ts'
import { admissions, floatingAddresses, machines } from '../../core/records/keyspace.ts'
import type { RecordKind } from '../../core/records/record.ts'
import type { KeyValue } from '../../core/store/types.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../cluster-state/record-access.ts'

/** `[address]`, or nothing if it is a floating address or that of another machine, even a lost one. */
export async function certifiableAddresses(
  store: RecordReader,
  worker: MachineId,
  address: string,
): Promise<readonly string[]> {
  const mentions = async <T>(kind: RecordKind<T, [string]>): Promise<T[]> => {
    // Decoding all records for each certificate would be too slow in a large cluster.
    const read = (item: KeyValue) =>
      fromUtf8(item.value).includes(`"${address}"`) ? kind.read(item) : undefined
    return (await listRecords(store, { ...kind, read }, 'local')).map(({ value }) => value)
  }
  if ((await mentions(floatingAddresses)).some((each) => each.address === address)) return []
  for (const { id, status, address: own, bootAddresses = [] } of await mentions(machines)) {
    if (id !== worker && status !== 'left' && [own, ...bootAddresses].includes(address)) return []
  }
  for (const { machineId, state, address: own } of await mentions(admissions)) {
    if (machineId === worker || state !== 'joined' || own !== address) continue
    // Until a machine has registered, only its admission has its address.
    if ((await readLocalRecord(store, machines, machineId)) === undefined) return []
  }
  return [address]
}
