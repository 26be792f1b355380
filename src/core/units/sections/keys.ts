/**
 * All keys that a unit file may contain. `docs/units.md` documents them in a table, and
 * `test/core/units/docs.test.ts` compares that table with this list.
 */
import { nearestWord } from '../../../base/text/nearest.ts'
import { extensionKeys } from './preferences.ts'
import { exclusionKeys } from './exclusions.ts'
import { fencingKeys } from './fencing.ts'
import { groupKeys } from './group.ts'
import { hostPathKeys } from './host-paths.ts'
import { jobKeys, jobSection } from './job-instance.ts'
import { overlayKeys } from './overlay.ts'
import { fleetKeys } from './placement.ts'
import { containerKeyAdvice, containerKeys } from './quadlet.ts'
import { isSystemdKey } from './systemd-keys.ts'
import { isOldKeyName, reasonIgnored } from './ignored-keys.ts'
import type { Feature } from '../../records/features.ts'
import type { UnitOption } from '../types.ts'

export const acceptedKeys: Readonly<Record<string, readonly string[]>> = {
  Unit: [
    'Description',
    'Documentation',
    'After',
    'Before',
    'Requires',
    'Wants',
    'BindsTo',
    'StartLimitBurst',
    'StartLimitIntervalSec',
  ],
  Service: [
    'Environment',
    'EnvironmentFile',
    'ExecStart',
    'ExecStartPre',
    'ExecStartPost',
    'ExecStop',
    'ExecStopPost',
    'Restart',
    'RestartSec',
    'TimeoutStartSec',
    'TimeoutStopSec',
    'KillMode',
    'Type',
    'RemainAfterExit',
  ],
  Container: containerKeys,
  Install: ['WantedBy', 'RequiredBy', 'Also', 'Alias'],
  'X-Fleet': [
    ...Object.keys(fleetKeys),
    ...exclusionKeys,
    ...Object.keys(extensionKeys),
    ...fencingKeys,
    ...groupKeys,
    ...hostPathKeys,
    ...overlayKeys,
    'RunAs',
  ],
  'X-Compose': ['Project', 'Service', 'Mode', 'PathsOf', 'SecretVersion', 'RecreatedInRevision'],
}

/** Keys that control what happens when a unit fails repeatedly, or when its machine is partitioned. */
const failureKeys: ReadonlySet<string> = new Set([
  'Unit.StartLimitBurst',
  'Unit.StartLimitIntervalSec',
  ...fencingKeys.map((key) => `X-Fleet.${key}`),
])

/**
 * Matches a variable such as `$HOME` in a quoted text, or a quoted `;`. A unit with a match is refused until every
 * member supports the feature `shellText`. A false match therefore matters only while a member runs an earlier release.
 */
const shellText = /["'][^"']*[^"'$]\$[A-Za-z_]|(["']);\1/
/** Plain systemd keys that appear in units written for fleet, but that earlier Jangada releases refuse. */
const systemdKeysOfFleetUnits: ReadonlySet<string> = new Set([
  ...['Unit.Before', 'Service.Type', 'Service.RemainAfterExit'],
])

/**
 * The feature that every member must have before a unit with this key may be submitted. Undefined when all
 * releases accept the key.
 */
export function featureOfKey({ section, name, value }: UnitOption): Feature | undefined {
  if (section === 'Service' && name.startsWith('Exec') && shellText.test(value)) {
    return 'shellText'
  }
  if (section === 'X-Fleet' && name === 'RunAs') return 'hostUnits'
  if (failureKeys.has(`${section}.${name}`)) return 'failureKeys'
  const isUsedInFleetUnits =
    systemdKeysOfFleetUnits.has(`${section}.${name}`) || isOldKeyName(section, name)
  if (isUsedInFleetUnits || reasonIgnored(section, name) !== undefined) return 'fleetUnits'
  if (
    section === 'X-Compose' ||
    (section === 'X-Fleet' && [...groupKeys, ...overlayKeys].includes(name))
  )
    return 'projects'
  if (section === 'X-Fleet' && exclusionKeys.includes(name)) return 'exclusions'
  if (section === 'Container') return 'jangadaUnitKeys'
  const isUnknownToFleet = section === 'X-Fleet' && Object.hasOwn(extensionKeys, name)
  return isUnknownToFleet ? extensionKeys[name] : undefined
}

const secretAdvice =
  'store the value with "jangada secret set NAME", and add --secret NAME to the "docker run" line'

/** Advice for keys that are not supported, but often used. */
const adviceForKey: Readonly<Record<string, string>> = {
  'Unit.Conflicts': 'use Conflicts= in [X-Fleet]',
  'Unit.OnFailure': 'watch "jangada events" or GET /v1/events for failed units',
  'Unit.ConditionPathExists': 'choose machines with MachineMetadata= in [X-Fleet]',
  'Service.KillSignal': 'use --stop-signal in the "docker run" line',
  'Service.RestartPreventExitStatus': 'use Restart=on-failure, and let the program exit with 0',
  ...Object.fromEntries(
    ['LoadCredential', 'LoadCredentialEncrypted', 'SetCredential', 'SetCredentialEncrypted'].map(
      (key) => [`Service.${key}`, secretAdvice],
    ),
  ),
  ...containerKeyAdvice,
  'X-Fleet.X-ConditionMachineBootID': 'use MachineID=, because a boot id changes with every boot',
}

/** The reason why the key is refused. Undefined when it is accepted. */
export function keyRefusal(section: string, key: string): string | undefined {
  if (section === jobSection && jobKeys.some((each) => each === key)) return undefined
  const keys = Object.hasOwn(acceptedKeys, section) ? acceptedKeys[section] : undefined
  if (keys === undefined) {
    if (section === 'Timer')
      return '[Timer] belongs in a unit of its own, whose name ends in .timer'
    const sections = Object.keys(acceptedKeys)
    const suggestion = nearestWord(section, sections)
    if (suggestion !== undefined)
      return `the section [${section}] does not exist: did you mean [${suggestion}]?`
    return `the section [${section}] does not exist: the sections are ${sections.map((name) => `[${name}]`).join(', ')}`
  }
  if (keys.includes(key) || isOldKeyName(section, key)) return undefined
  if (reasonIgnored(section, key) !== undefined) return undefined
  const suggestion = nearestWord(key, keys)
  const hint =
    adviceForKey[`${section}.${key}`] ??
    (suggestion === undefined ? undefined : `did you mean ${suggestion}=?`)
  return `${key}= in [${section}] is not supported${isSystemdKey(section, key) ? ' for containers' : ''}${hint === undefined ? '' : `: ${hint}`}`
}
