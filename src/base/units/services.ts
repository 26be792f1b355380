/** The names and phases of services, and the versions of their units. */

/** The instances of a template form one service, which has the template's name. Any other unit is its own service. */
export const serviceOf = (unit: string): string => unit.replace(/@.*\./s, '@.')

/** The units of a service of a project, sorted by number. */
export const replicaNames = (service: string, replicas: number | 'global'): readonly string[] =>
  replicas === 'global'
    ? [service]
    : Array.from({ length: replicas }, (_, at) => service.replace('@', `@${at + 1}`))

/** Whether `replicaNames` includes `unit`. */
export function isReplicaName(unit: string, service: string, replicas: number | 'global'): boolean {
  if (replicas === 'global') return unit === service
  const number = Number(/@([1-9]\d*)\./.exec(unit)?.[1] ?? 1)
  return number <= replicas && unit === service.replace('@', `@${number}`)
}

/** Sorts `web@2.service` before `web@10.service`. */
export const byInstance = (a: string, b: string): number =>
  a.length - b.length || (a < b ? -1 : a > b ? 1 : 0)

/** The pointer that applies on `machine`. It differs from the unit's own only while a global unit is being updated. */
export const pointerOn = <Unit, Behind extends { readonly machines: readonly string[] }>(
  unit: Unit & { readonly behind?: readonly Behind[] },
  machine: string,
): Unit | Behind => unit.behind?.find(({ machines }) => machines.includes(machine)) ?? unit

/** Whether a service waits for something that is not expected to end by itself. */
export const isStuck = ({ phase }: { readonly phase: string }): boolean =>
  phase === 'paused' || phase === 'blocked'

/** Whether a service that is `progressing` has passed its deadline. */
export const isStalled = (status: {
  readonly progress?: { readonly isStalled: boolean }
}): boolean => status.progress?.isStalled === true

/** What each kind of `waitsFor` in a service's status says about its unit. */
export const waitTexts = {
  start: 'is not ready yet',
  rollout: 'is still being rolled out',
  stop: 'has not stopped yet',
  dependency: 'waits for a dependency',
  operator: 'cannot start',
  machine: 'cannot run',
  failure: 'has failed',
} as const
