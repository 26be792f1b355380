/**
 * Prints names for one command. The name of a unit does not tell whether it belongs to a project, so `NodeClient` shows
 * each response to the printer, which asks the node about the names that are new to it.
 */
import { serviceOf } from '../../base/units/services.ts'
import { shownText } from '../../base/units/shown-names.ts'
import {
  firstWordOf,
  KnownNames,
  type KnownService,
  namePrefixesMax,
} from '../../core/units/name-meanings.ts'

/** The look-behind keeps the search fast in a response of many megabytes. */
const unitInText = /\.service(?<=([\w.-]{1,255}(?:@\d*)?\.service))/g
/** A command that follows events may meet any number of names. */
const askedMax = 100_000

/** Asks the node, and calls `learn`. */
type LookUp = (query: {
  readonly prefix?: string[]
  readonly removed?: boolean
}) => Promise<unknown>

export interface TextKind {
  /** Nothing is assumed about a refusal, which may be about another unit with a name like those of the project. */
  readonly isRefusal?: boolean
  /** The text may name removed services, for which the node must read all events. */
  readonly isHistory?: boolean
}

export class NamePrinter {
  /** Also has the services that were removed while the command ran. */
  readonly #services = new Map<string, KnownService>()
  /** Undefined before the first response, so that commands without a node print their texts unchanged. */
  #known: KnownNames | undefined
  readonly #asked = new Set<string>()
  #knowsRemoved = false
  #project: string | undefined

  /** For `compose`. Its services may not exist yet, and it needs no request to know their names. */
  assumeProject(project: string): void {
    this.#project = project
  }

  learn(services: readonly KnownService[]): void {
    for (const service of services) this.#services.set(service.name, service)
    this.#known = new KnownNames([...this.#services.values()], [])
  }

  async learnNamesIn(
    text: string,
    lookUp: LookUp,
    { isRefusal, isHistory }: TextKind,
  ): Promise<void> {
    this.#known ??= new KnownNames([], [])
    const named = new Set(text.matchAll(unitInText).map(([, unit = '']) => serviceOf(unit)))
    const isUnknown = (service: string): boolean => this.#known?.find(service) === undefined
    // The name of a project's service always has a dash.
    const fresh = [...named]
      .filter((service) => service.includes('-') && !this.#asked.has(service))
      .filter((service) => isUnknown(service) && (isRefusal || !this.#isAssumed(service)))
    if (fresh.length === 0 || this.#asked.size > askedMax) return
    for (const service of fresh) this.#asked.add(service)
    const prefix = [...new Set(fresh.map(firstWordOf))]
    await lookUp(prefix.length > namePrefixesMax ? {} : { prefix })
    if (!isHistory || this.#knowsRemoved || !fresh.some(isUnknown)) return
    this.#knowsRemoved = true
    await lookUp({ removed: true })
  }

  shown(text: string): string {
    const known = this.#known
    if (known === undefined) return text
    return shownText(text, (unit) => {
      const service = known.find(serviceOf(unit))
      const isInProject = service ? service.project !== undefined : this.#isAssumed(unit)
      return isInProject && known.ownsShortName(unit)
    })
  }

  #isAssumed(name: string): boolean {
    return this.#project !== undefined && name.startsWith(`${this.#project}-`)
  }
}
