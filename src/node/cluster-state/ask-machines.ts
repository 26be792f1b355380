/** Sends the same request to many machines. */
import { isJangadaError } from '../../base/errors.ts'
import { machineId, type MachineId } from '../../base/ids.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type { Log } from '../../ports/log.ts'

/** The largest number of machines that are asked at the same time. */
const concurrentRequestsMax = 32

export interface MachineResponse<T> {
  readonly machine: MachineRecord
  /** Undefined when the machine did not answer. */
  readonly response: T | undefined
}

/** Resolves with one response for each machine, sorted by machine name. */
export async function askMachines<T>(
  { log }: { readonly log: Log },
  machines: readonly MachineRecord[],
  ask: (machine: MachineId) => Promise<T>,
): Promise<MachineResponse<T>[]> {
  const responses: MachineResponse<T>[] = []
  const waiting = [...machines]
  const askOne = async ({ id }: MachineRecord): Promise<T | undefined> => {
    try {
      return await ask(machineId(id))
    } catch (error) {
      if (!isJangadaError(error)) throw error
      log.debug('a machine does not answer a question', { machine: id, code: error.code })
      return undefined
    }
  }
  const askWaiting = async (): Promise<void> => {
    for (let machine = waiting.shift(); machine !== undefined; machine = waiting.shift()) {
      responses.push({ machine, response: await askOne(machine) })
    }
  }
  await Promise.all(Array.from({ length: concurrentRequestsMax }, askWaiting))
  return responses.toSorted((a, b) => (a.machine.name < b.machine.name ? -1 : 1))
}
