/** Observes the watches that members serve for other machines. */
import type { EventBatch } from '../../../src/core/store/types.ts'
import { watchCall } from '../../../src/node/replica/store/calls.ts'
import type { SimulatedMachine } from '../machine.ts'

interface ServedWatch {
  readonly member: string
  readonly watcher: string
  isOpen: boolean
  readonly batches: EventBatch[]
}

/** The result grows with each watch that the running processes of `members` begin to serve from now on. */
export function recordWatches(members: readonly SimulatedMachine[]): readonly ServedWatch[] {
  const watches: ServedWatch[] = []
  for (const { id: member, process } of members) {
    const { handlers } = process!.core!
    const answer = handlers.answerStreaming.bind(handlers)
    handlers.answerStreaming = async function* (name, body, context, signal) {
      const items = answer(name, body, context, signal)
      if (name !== watchCall.name) {
        yield* items
        return
      }
      const watch: ServedWatch = {
        member,
        watcher: context.peer.machineId,
        isOpen: true,
        batches: [],
      }
      watches.push(watch)
      try {
        for await (const batch of items) {
          watch.batches.push(batch as EventBatch)
          yield batch
        }
      } finally {
        watch.isOpen = false
      }
    }
  }
  return watches
}
