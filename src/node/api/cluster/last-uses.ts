/**
 * When tokens were last seen. The times are not stored in records, because a read must not cause a write.
 * Instead, each machine keeps the times of the requests that it answered.
 */
import { lastUsesCall } from '../../audit/messages.ts'
import { askMachines } from '../../cluster-state/ask-machines.ts'
import { noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import type { ApiContext } from '../context.ts'

export interface LastUses {
  /** `id`: the id of a token. Null if none of the responding machines has seen a use. */
  readonly lastUsedMs: (id: string) => number | null
  /** The names of the machines that did not answer. */
  readonly silentMachines: readonly string[]
}

export async function readLastCredentialUses(context: ApiContext): Promise<LastUses> {
  const { machines } = await readCluster(context.store, 'local', noUnits)
  const currentMachines = [...machines.values()].filter(({ status }) => status !== 'left')
  const readyMachines = currentMachines.filter(({ status }) => status === 'ready')
  const responses = await askMachines(context, readyMachines, (machine) =>
    context.askMachine(machine, lastUsesCall, {}),
  )
  const answeredIds = new Set(
    responses.filter(({ response }) => response).map(({ machine }) => machine.id),
  )
  return {
    lastUsedMs: (id) => {
      const times = responses.flatMap(({ response }) => response?.[id] ?? [])
      return times.length === 0 ? null : Math.max(...times)
    },
    silentMachines: currentMachines
      .filter(({ id }) => !answeredIds.has(id))
      .map(({ name }) => name),
  }
}
