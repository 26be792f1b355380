/** The resolver of names: what a word can mean. It reads all names that `base/units/shown-names.ts` and `docker ps` print. */
import { nearestWord } from '../../base/text/nearest.ts'
import { shortNameOf } from '../../base/units/container-name.ts'
import { nameInProject } from '../../base/units/projects.ts'
import { serviceOf } from '../../base/units/services.ts'
import { isTemplate, withServiceSuffix } from './names.ts'

export interface KnownService {
  readonly name: string
  readonly project?: string | undefined
  /** The container of `compose run`. The name of its project does not mean it. */
  readonly isOneOff?: boolean
}

export interface KnownUnit {
  readonly name: string
  readonly job?: string | undefined
  readonly targets?: readonly { readonly container?: string | undefined }[]
}

export type Meaning =
  | { readonly kind: 'unit'; readonly name: string }
  /** `name` has the form of a template. The service of a project has instances, but no template among the units. */
  | { readonly kind: 'service'; readonly name: string; readonly project: string | undefined }
  | { readonly kind: 'project'; readonly name: string; readonly services: readonly string[] }

/** What `compose run`, `compose job` and a schedule add to the name of a service. */
const copySuffix = /-(?:run-[\da-z]{8,9}|job|\d{8}T\d{6}Z)@\.service$/

/** The project of the service of which `service` is a copy that runs once. */
export function projectOfCopy(
  service: string,
  projectOf: (service: string) => string | undefined,
): string | undefined {
  if (!copySuffix.test(service)) return undefined
  const original = service.replace(copySuffix, '')
  return projectOf(`${original}@.service`) ?? projectOf(`${original}.service`)
}

/** `find` and `ownsShortName` need only the services that begin with the same word as the name. */
export const firstWordOf = (name: string): string => name.replace(/(?<=.)[-@].*/, '')
/** A request for names has at most this many prefixes, which keeps its URL short. */
export const namePrefixesMax = 20

/**
 * `meaningsOf` needs only the units that begin with one of these, unless the engine has changed a character of the name.
 * Any dash may stand for the `@`, and a dot may begin the suffix of a container's name.
 */
export function unitPrefixesOf(word: string): readonly string[] {
  const beforeDot = (text: string): string => text.replace(/\..*/s, '')
  const instances = word
    .matchAll(/-/g)
    .map(({ index }) => `${word.slice(0, index)}@${beforeDot(word.slice(index + 1))}.`)
  return [beforeDot(word), ...instances]
}

/** Keeps a hint on one line. */
const candidatesMax = 5

const asReplica = (word: string): string => `${word.replace(/-(?=\d+$)/, '@')}.service`

/** Errors quote these names, so give it only what the caller may see. */
export class KnownNames {
  readonly #units: readonly KnownUnit[]
  readonly #byShortName: ReadonlyMap<string, readonly string[]>
  readonly #byProject: ReadonlyMap<string | undefined, readonly KnownService[]>
  readonly #services: ReadonlyMap<string, KnownService>
  readonly #servicesWithUnits: ReadonlySet<string>

  constructor(services: readonly KnownService[], units: readonly KnownUnit[]) {
    this.#units = units
    this.#byProject = Map.groupBy(services, ({ project, isOneOff }) =>
      isOneOff ? undefined : project,
    )
    this.#services = new Map(services.map((service) => [service.name, service]))
    this.#servicesWithUnits = new Set(
      units.flatMap(({ name, job }) => (job ? [] : serviceOf(name))),
    )
    const names = [
      ...units.map(({ name }) => name),
      ...this.#servicesWithUnits,
      ...this.#services.keys(),
    ]
    this.#byShortName = Map.groupBy(new Set(names), shortNameOf)
  }

  meaningsOf(word: string): readonly Meaning[] {
    const names = this.#byShortName.get(word) ?? []
    const hasOwnUnit = names.includes(withServiceSuffix(word))
    const meanings = names.flatMap((name): Meaning[] => {
      if (!isTemplate(name)) return [{ kind: 'unit', name }]
      const project = this.find(name)?.project
      // As in systemd, `web` is `web.service` even beside the unit file `web@.service`.
      return hasOwnUnit && project === undefined ? [] : [{ kind: 'service', name, project }]
    })
    const services = this.#byProject.get(word)?.map(({ name }) => name)
    if (services !== undefined) meanings.push({ kind: 'project', name: word, services })
    if (meanings.length > 0) return meanings
    const name = this.#unitOfContainer(word) ?? this.#replicaOf(word)
    if (name !== undefined) return [{ kind: 'unit', name }]
    const copy = this.find(`${word}@.service`)
    return copy === undefined ? [] : [{ kind: 'service', name: copy.name, project: copy.project }]
  }

  /** Also finds the copies of a project's service, even after they have ended. */
  find(name: string): KnownService | undefined {
    const listed = this.#services.get(name)
    if (listed !== undefined) return listed
    const project = projectOfCopy(name, (service) => this.#services.get(service)?.project)
    return project === undefined ? undefined : { name, project }
  }

  /** Whether the short name of a unit or service can mean nothing else, so that output may show it. */
  ownsShortName(unit: string): boolean {
    const word = shortNameOf(unit)
    const replica = asReplica(word)
    if (replica !== unit && this.#services.has(serviceOf(replica))) return false
    return this.meaningsOf(word).every(({ name }) => name === unit)
  }

  /** Unlike `meaningsOf`, this does not count the replicas and copies that a service merely could have. */
  exists(word: string): boolean {
    if (this.#byShortName.has(shortNameOf(word)) || this.#byProject.has(word)) return true
    return this.#unitOfContainer(word) !== undefined
  }

  hasUnits(service: string): boolean {
    return this.#servicesWithUnits.has(service)
  }

  /** What a word without a meaning was probably meant to be, such as `blog-web or shop-web` for `web`. */
  nearestTo(word: string): string | undefined {
    const inProjects = [...this.#services.values()].filter(
      ({ name, project }) => project !== undefined && nameInProject(project, name) === word,
    )
    if (inProjects.length > 0)
      return inProjects
        .slice(0, candidatesMax)
        .map(({ name }) => shortNameOf(name))
        .join(' or ')
    const projects = this.#byProject.keys().filter((name) => name !== undefined)
    return nearestWord(word, [...this.#byShortName.keys(), ...projects])
  }

  /** The suffix must be the real one. Otherwise `destroy web.backup` would destroy `web`. */
  #unitOfContainer(word: string): string | undefined {
    return this.#units.find(({ targets = [] }) =>
      targets.some(
        ({ container }) => container !== undefined && `${word}.`.startsWith(`${container}.`),
      ),
    )?.name
  }

  /** Events also name replicas that no longer exist, and the scope `monitor` cannot list unit files. */
  #replicaOf(word: string): string | undefined {
    const unit = asReplica(word)
    return this.find(serviceOf(unit))?.project === undefined ? undefined : unit
  }
}
