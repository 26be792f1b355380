/** Turns the plan of a project into a deployment. `compose up` and the API's route for Compose files both use it. */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import { describeData } from '../../base/units/resources.ts'
import { parseContainerUnit } from '../units/container-unit.ts'
import { writtenDataOf } from '../units/written-data.ts'
import type { LoadedProject } from './load.ts'
import { deployedPlanOf } from './one-off.ts'
import { isSameValue, type PlanOptions, type ProjectPlan, type ServicePlan } from './plan.ts'
import {
  changesNetwork,
  isSpreadFile,
  placeholders,
  type Resolved,
  unitFileOf,
} from './unit-file.ts'
import { type Problem, problemText } from './values.ts'

interface ServiceFile {
  readonly name: string
  readonly file: string
}

/** The options that come from the cluster. `services` are those that the project has now. */
export const clusterOptionsOf = ({
  services: [first],
  volumes,
  otherNetworks,
}: {
  readonly services: readonly ServiceFile[]
  readonly volumes: readonly string[]
  readonly otherNetworks: NonNullable<PlanOptions['otherNetworks']>
}) => ({
  existingVolumes: new Set(volumes),
  otherNetworks,
  spread: first && isSpreadFile(first.file),
})

/** The service as the API takes it. Without `resolved`, it has placeholders: use it for checks, and never deploy it. */
export function specOf(plan: ProjectPlan, service: ServicePlan, resolved = placeholders) {
  const deployed = deployedPlanOf(plan.name, service)
  const { name, composeText, schedule } = service
  const { replicas, ports } = deployed
  return {
    name,
    replicas,
    ports,
    file: unitFileOf(plan, deployed, resolved),
    ...(composeText !== undefined && { composeText }),
    ...(schedule && { schedule }),
  }
}

/** The name under which a client stores a secret of the plan. */
export const storedSecretName = (name: string): string =>
  name.replaceAll(/[^\w.-]/g, '-').slice(-48)

interface Machine {
  readonly id: string
  readonly name: string
  readonly metadata: Readonly<Record<string, string>>
}

/**
 * Looks up the values of constraints among the machines, because Swarm ignores their case and unit files do not. Throws
 * JGD_COMPOSE_INVALID if a constraint names an unknown machine.
 */
export function machineResolver(
  { services }: ProjectPlan,
  machines: readonly Machine[],
): Pick<Resolved, 'machineIdsOf' | 'spellingsOf'> {
  const named = services.flatMap(({ name, at, machine: only, excluded }) =>
    [only ?? [], excluded.machines].flat().map((machine) => ({ name, at, machine })),
  )
  const ids = new Map<string, string[]>()
  for (const { id, name } of machines)
    for (const key of new Set([id, name.toLowerCase()])) ids.set(key, [...(ids.get(key) ?? []), id])
  const machineIdsOf = (wanted: string): string[] => ids.get(wanted.toLowerCase()) ?? []
  const spellingsOf = (label: string, value: string): string[] => {
    const values = machines.flatMap(({ metadata }) =>
      Object.hasOwn(metadata, label) ? (metadata[label] ?? []) : [],
    )
    return [...new Set([value, ...values.filter((each) => isSameValue(value, each))])].toSorted()
  }
  const unknown = named.find(({ machine }) => machineIdsOf(machine).length === 0)
  if (unknown === undefined) return { machineIdsOf, spellingsOf }
  const reason = `services.${unknown.name}: the cluster has no machine ${unknown.machine}`
  throw new JangadaError('JGD_COMPOSE_INVALID', problemText({ ...unknown.at, reason }), {
    hint: 'jangada machines',
  })
}

/** The names of all services in the file, whatever their profiles. */
export function declaredServices({ root }: LoadedProject): readonly string[] {
  const services = root.entries.get('services')
  return services?.kind === 'mapping' ? [...services.entries.keys()] : []
}

/**
 * The `current` services that a deployment of `plan` leaves as they are, and those of them that the file no longer has.
 * Throws JGD_USAGE.
 */
export function keptServices<Service extends ServiceFile>(
  plan: ProjectPlan,
  current: readonly Service[],
  { declared, removesOrphans }: { declared: readonly string[]; removesOrphans: boolean },
  drafts: readonly ServiceFile[],
): { readonly kept: readonly Service[]; readonly orphans: readonly string[] } {
  const kept = current
    .filter(({ name }) => !plan.services.some((each) => each.name === name))
    .filter(({ name }) => !removesOrphans || declared.includes(name))
  const blocking = kept.find(({ file }) => drafts.some((each) => changesNetwork(file, each.file)))
  if (blocking !== undefined) {
    throw new JangadaError(
      'JGD_USAGE',
      `${blocking.name} is not part of this deployment, and uses a network whose settings change`,
      { hint: 'deploy all services and profiles of the project, and add --remove-orphans' },
    )
  }
  const orphans = kept.filter(({ name }) => !declared.includes(name))
  const added = drafts.filter(({ name }) => !current.some((each) => each.name === name))
  requireNoRenamedWriter(plan.name, orphans, added)
  const apart = kept.find(({ file }) => isSpreadFile(file) !== plan.isSpread)
  if (apart === undefined) return { kept, orphans: orphans.map(({ name }) => name) }
  throw new JangadaError(
    'JGD_USAGE',
    `${apart.name} is not part of this deployment, and could no longer reach the other services`,
    {
      hint: 'deploy all services and profiles of the project with this option, and add --remove-orphans',
    },
  )
}

/** A renamed database would run twice on the same data, and a lock file does not prevent that between containers. */
function requireNoRenamedWriter(
  project: string,
  orphans: readonly ServiceFile[],
  added: readonly ServiceFile[],
): void {
  if (orphans.length === 0 || added.length === 0) return
  const writesOf = ({ name, file }: ServiceFile) => {
    const parsed = parseContainerUnit(`${project}-${name}@1.service`, file)
    return parsed.ok ? writtenDataOf(parsed.spec).map((data) => [data, name] as const) : []
  }
  const oldWriters = new Map(orphans.flatMap(writesOf))
  for (const [data, name] of added.flatMap(writesOf)) {
    const orphan = oldWriters.get(data)
    if (orphan === undefined) continue
    throw new JangadaError(
      'JGD_USAGE',
      `${orphan} is no longer in the file, and would write to ${describeData(data)} together with the new service ${name}`,
      { hint: `add --remove-orphans, or put ${orphan} back into the file if both should run` },
    )
  }
}

/** The order of a project's services. Another order would be another revision. */
export const byName = (a: { readonly name: string }, b: { readonly name: string }): number =>
  a.name < b.name ? -1 : 1

function placeOf({ services }: ProjectPlan, service: unknown) {
  const at = services.find(({ name }) => name === service)?.at
  return at && { file: at.file, line: at.line }
}

/** Makes the warnings of a deployment point at the Compose file instead of the unit file. */
export const warningsInFile = <Warning extends Problem & { readonly service: string }>(
  plan: ProjectPlan,
  warnings: readonly Warning[] = [],
): Warning[] => warnings.map((each) => ({ ...each, ...placeOf(plan, each.service) }))

/** The same for a refusal. Always throws. */
export function rethrowInFile(plan: ProjectPlan, error: unknown): never {
  if (!isJangadaError(error)) throw error
  const { code, hint, details } = error
  const { service, reason } = (details ?? {}) as { service?: string; reason?: string }
  const place = placeOf(plan, service)
  if (place === undefined || reason === undefined || hint === undefined) throw error
  throw new JangadaError(code, problemText({ ...place, reason }), { hint, details })
}

/** The services that get the newest image of their tag. As in Docker Compose, `pull_policy: always` means at each `up`. */
export const servicesToPull = ({ services }: ProjectPlan, pull: string | undefined): string[] =>
  services.flatMap(({ name, flags }) =>
    pull === 'always' || flags.some((flag) => flag.name === 'pull' && flag.value === 'always')
      ? name
      : [],
  )
