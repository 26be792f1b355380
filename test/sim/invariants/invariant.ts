/**
 * A property that must hold in every run of the simulation. An "event" below is one step of the simulation. Each
 * invariant has its own file in this directory.
 */
import type { MemberStore } from '../../../src/node/replica/store/member-store.ts'
import type { EventBatch } from '../../../src/core/store/types.ts'
import type { ContainerStop } from '../ports/engine/engine-connection.ts'
import type { SimulatedMachine } from '../machine.ts'
import type { LogChange } from '../raft-logs.ts'
import type { SimulatedCluster } from '../cluster.ts'

export interface Invariant {
  readonly name: string
  /** Called after an event in which `member` started, was elected, stopped leading, or applied an entry. */
  member?(machine: SimulatedMachine, member: MemberStore): void
  /** Called after the same events as `member`, with the new entries of the member's log. */
  logChanged?(change: LogChange): void
  /** Called once for each revision, as soon as any member has applied it. */
  revision?(batch: EventBatch): void
  /** Called when an agent has asked its engine to end a running container. */
  containerStopped?(stop: ContainerStop & { readonly machine: SimulatedMachine }): void
  /** Called after every event. */
  always?(): void
  /** Called at the end, when the cluster has recovered from all faults. */
  atEnd?(): void
}

export type MakeInvariant = (cluster: SimulatedCluster) => Invariant

export class Violation extends Error {
  override readonly name = 'Violation'

  constructor(invariant: string, what: string) {
    super(`${invariant}: ${what}`)
  }
}

/**
 * Throws a violation of `invariant` unless `condition` holds. Checks that run often pass a function, so that
 * the text is created only for a violation.
 */
export function assertHolds(
  condition: boolean,
  invariant: string,
  what: string | (() => string),
): asserts condition {
  if (!condition) throw new Violation(invariant, typeof what === 'string' ? what : what())
}
