/**
 * The printer of names. Records and responses call everything by its unit, because the redaction for limited tokens finds
 * only those names. So a text passes through this file last, on its way to a terminal, a page or a receiver of alerts.
 * `core/units/name-meanings.ts` reads the printed names.
 */
import { withReadableImages } from './blobs.ts'
import { shortNameOf } from './container-name.ts'

/** A suggested command, a path, or any other word. */
const commandOrWord = /(?<![\w:-])(?:jangada|journalctl|systemctl) [^";]*|\/?[\w@:.\\-]+/g
/** Only commands that read. A short name may mean another unit by the time that somebody runs the command. */
const takesShortNames = /^jangada (?=(?:why|ps|status|logs|cat|events) )/
const unitInWord = /^[^\s/]+\.service(?=(?::\d+)?[:.]*$)/

function withShortNames(text: string, isShort: (unit: string) => boolean): string {
  return text.replace(commandOrWord, (part) => {
    const program = takesShortNames.exec(part)?.[0]
    if (program !== undefined) return program + withShortNames(part.slice(program.length), isShort)
    const unit = unitInWord.exec(part)?.[0]
    return unit !== undefined && isShort(unit) ? shortNameOf(unit) + part.slice(unit.length) : part
  })
}

/** For the scheduler's reasons about a service of a project, whose file has none of the keys of `[X-Fleet]`. */
export const withComposeKeys = (text: string): string =>
  text
    .replaceAll(/(?<=MachineID|MaxPerMachine)= in the unit file/g, ' in the Compose file')
    .replaceAll(/\b(?:Exclude)?MachineID\b/g, 'placement.constraints')
    .replaceAll(/\b(?:Machine|Exclude)Metadata\b/g, 'node.labels')
    .replaceAll(/\bMaxPerMachine\b/g, 'max_replicas_per_node')

/** A text in the words of the files that users wrote: Compose's for a project, and systemd's for a unit file. */
export function shownText(text: string, isInProject: (unit: string) => boolean): string {
  const inProject: boolean[] = []
  const named = withShortNames(withReadableImages(text), (unit) => {
    const isShort = isInProject(unit)
    inProject.push(isShort)
    return isShort
  })
  // A message is about the first unit that it names.
  return inProject[0] === true ? withComposeKeys(named) : named
}

/** The units whose names `shownText` may change. */
export function unitsNamedIn(text: string): readonly string[] {
  if (!text.includes('.service')) return []
  const units: string[] = []
  withShortNames(text, (unit) => {
    units.push(unit)
    return false
  })
  return units
}
