/**
 * The routes of boot profiles. A profile has the boot settings of a group of machines, such as the image and the kernel
 * arguments. See `core/netboot/profiles`.
 */
import * as Type from 'typebox'
import { utf8 } from '../../../base/encoding/bytes.ts'
import { architectures } from '../../../base/machines/architecture.ts'
import { imageNameFor, isImageName } from '../../../base/machines/image-manifest.ts'
import { parseMac, parseUuid } from '../../../core/netboot/hardware.ts'
import { defaultProfileName, type ProfileChoice } from '../../../core/netboot/profiles/profile.ts'
import {
  findInheritanceFault,
  findProfileFault,
  profileSettings,
} from '../../../core/netboot/profiles/profile-settings.ts'
import {
  admissions,
  cloudConfigs,
  profileChanges,
  profiles,
  systemImages,
} from '../../../core/records/keyspace.ts'
import type { ProfileRecord } from '../../../core/records/schemas/boot.ts'
import { admissionsByMac } from '../../../core/trust/admission.ts'
import { newMachineIds } from '../../../core/trust/machine-id.ts'
import { isVersionName } from '../../../core/upgrade/image-versions.ts'
import {
  hardwareOf,
  type MachineHardware,
  readProfileOf,
} from '../../cluster-state/machine-profile.ts'
import { findCapacityLabelProblem } from '../../../core/units/capacity.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readLocalRecord,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { putCloudConfig } from '../../enrol/cloud-configs.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import {
  type MachineProfileResponse,
  machineProfileResponseSchema,
  type ProfileRow,
  type ProfilesResponse,
  profilesResponseSchema,
} from '../operation-response-schemas.ts'
import { type Route, route } from '../route.ts'
import { applyChanges } from '../setting-changes.ts'
import { findByIdOrName, namesOf } from './find-machine.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'

/** The number of profiles is limited, because all profiles are read every time a machine boots. */
const profilesMax = 200
/**
 * The size limit of a cloud-config, measured as an escaped JSON string. A machine receives that string in its admission
 * response, and the whole response must fit in 64 KiB.
 */
const cloudConfigBytesMax = 32_768

const changesSchema = Type.Object({
  name: Type.String({ maxLength: 64 }),
  settings: Type.Record(Type.String({ maxLength: 64 }), Type.String({ maxLength: 16_384 }), {
    maxProperties: 32,
    description: 'The new values, by setting name. An empty string removes the setting.',
  }),
  cloudConfig: Type.Optional(
    Type.String({
      minLength: 1,
      maxLength: cloudConfigBytesMax,
      description: 'Stored encrypted, and never shown.',
    }),
  ),
})

export const profileRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/profiles',
    access: 'read',
    schema: {
      operationId: 'listProfiles',
      summary: 'Lists the boot profiles',
      responses: { 200: profilesResponseSchema },
    },
    handler: async (): Promise<ProfilesResponse> => ({ profiles: await readRows(context) }),
  }),
  route({
    method: 'PATCH',
    url: '/v1/profiles',
    access: 'admin',
    schema: {
      operationId: 'changeProfile',
      summary: 'Creates, changes or deletes a boot profile',
      body: changesSchema,
      responses: { 200: profilesResponseSchema },
    },
    handler: async ({ body: { name, settings, cloudConfig } }): Promise<ProfilesResponse> => {
      const changes = Object.entries(settings)
      if (cloudConfig !== undefined) await checkCloudConfig(cloudConfig)
      await commitAndAwaitApplied(context.store, () => decide(context, name, changes, cloudConfig))
      return { profiles: (await readRows(context)).filter((row) => row.name === name) }
    },
  }),
  route({
    method: 'GET',
    url: '/v1/machines/:id/profile',
    access: 'read',
    schema: {
      operationId: 'getMachineProfile',
      summary: 'The boot profile of a machine, and why it applies',
      responses: { 200: machineProfileResponseSchema },
    },
    handler: async ({ params: { id } }): Promise<MachineProfileResponse> => {
      const { name, hardware, ids } = await findHardware(context, id)
      return machineProfile(name, await readProfileOf(context.store, hardware, ids))
    },
  }),
]

async function checkCloudConfig(text: string): Promise<void> {
  const escapedBytes = utf8(JSON.stringify(text)).length
  if (escapedBytes > cloudConfigBytesMax) {
    throw badRequest(
      `the cloud-config has ${utf8(text).length} bytes, or ${escapedBytes} as a JSON string; the limit for the JSON string is ${cloudConfigBytesMax}`,
      'put large files into a container image',
    )
  }
  // Imported lazily, because no other request needs the YAML parser.
  const { findCloudConfigFaults } = await import('../../../core/netboot/profiles/cloud-config.ts')
  const faults = findCloudConfigFaults(text)
  if (faults.length === 0) return
  throw badRequest(
    `the cloud-config is not valid: ${faults.join('; ')}`,
    '"jangada docs boot-profiles" lists the keys that netbooted machines support',
  )
}

async function decide(
  context: ApiContext,
  name: string,
  changes: readonly (readonly [string, string])[],
  cloudConfig: string | undefined,
): Promise<Decision<void>> {
  if (!isImageName(name)) {
    throw badRequest(
      `"${name}" cannot be the name of a profile`,
      'use lower-case letters, digits, dots and hyphens',
    )
  }
  // Read this record before listing the profiles, so that the transaction fails if any profile changes after the
  // listing.
  const lastChange = await readRecord(context.store, profileChanges, 'last')
  const all = await listRecords(context.store, profiles, 'linearizable')
  const stored = all.find(({ value }) => value.name === name)
  const before: ProfileRecord = stored?.value ?? { v: 1, name }
  let record = applyChanges('profiles', profileSettings, before, changes)
  if (cloudConfig !== undefined) record = { ...record, cloudConfigMs: context.clock.wallMs() }
  const isEmpty = profileSettings.every((setting) => setting.read(record) === undefined)
  const others = all.flatMap(({ value }) => (value.name === name ? [] : [value]))
  const fault =
    (isEmpty ? undefined : (findProfileFault(record, others) ?? findLabelFault(record))) ??
    findInheritanceFault(stored?.value, record, others)
  if (fault !== undefined) throw badRequest(fault)
  await requireImage(context, record, stored?.value)
  if (stored === undefined && others.length >= profilesMax) {
    throw badRequest(`the cluster already has ${profilesMax} profiles`)
  }
  const key = profiles.key(name)
  const message = isEmpty
    ? `boot profile ${name} deleted`
    : `boot profile ${name} changed: ${describeChanges(changes, cloudConfig !== undefined)}`
  if (isEmpty && stored === undefined) return { value: undefined, compare: [], then: [] }
  const write = isEmpty ? ({ kind: 'delete', key } as const) : profiles.put(record, name)
  const event = putEvent(context, { kind: 'profile.changed', severity: 'info', message })
  const secret = cloudConfig && (await putCloudConfig(context, name, cloudConfig))
  const removal = { kind: 'delete', key: cloudConfigs.key(name) } as const
  return {
    value: undefined,
    compare: [
      unchanged(key, stored),
      unchanged(profileChanges.key('last'), lastChange),
      ...(secret ? [secret.compare] : []),
    ],
    then: [
      write,
      profileChanges.put({ v: 1, profile: name }, 'last'),
      event,
      ...(secret ? [secret.put] : []),
      ...(record.cloudConfigMs === undefined ? [removal] : []),
    ],
  }
}

const describeChanges = (
  changes: readonly (readonly [string, string])[],
  hasNewCloudConfig: boolean,
): string =>
  [
    ...changes.map(([setting, text]) =>
      text === '' ? `${setting} was reset to its default` : `${setting} is ${text}`,
    ),
    ...(hasNewCloudConfig ? ['a new cloud-config'] : []),
  ].join(', ')

const findLabelFault = ({ labels = {} }: ProfileRecord): string | undefined =>
  Object.entries(labels)
    .map(([label, text]) => findCapacityLabelProblem(label, text))
    .find((problem) => problem !== undefined)

/** Rejects unknown images, and images that an upgrade may delete. Machines cannot boot if their image is missing. */
async function requireImage(
  { store }: ApiContext,
  { image }: ProfileRecord,
  before: ProfileRecord | undefined,
): Promise<void> {
  if (image === undefined || image === 'none' || image === before?.image) return
  if (isVersionName(image)) {
    throw badRequest(
      `a profile cannot use the image ${image}, because upgrades replace and delete images with such names`,
      'import its file with another name: jangada boot image import FILE --sha256 HASH --name NAME',
    )
  }
  for (const name of architectures.map((each) => imageNameFor(image, each)))
    if ((await readLocalRecord(store, systemImages, name)) !== undefined) return
  throw badRequest(`there is no image ${image}`, '"jangada boot image ls" lists the images')
}

async function readRows({ store }: ApiContext): Promise<readonly ProfileRow[]> {
  const records = await listRecords(store, profiles, 'local')
  return records.map(({ value }) => ({
    name: value.name,
    settings: profileSettings.flatMap((setting) => {
      const text = setting.read(value)
      return text === undefined
        ? []
        : [{ name: setting.name, value: text, isMatch: setting.isSelector }]
    }),
  }))
}

interface FoundHardware {
  readonly name: string
  readonly hardware: MachineHardware
  readonly ids: readonly string[]
}

/** Looks the machine up. If it has never asked to join, uses only the MAC address or UUID given in `text`. */
async function findHardware(context: ApiContext, text: string): Promise<FoundHardware> {
  const all = (await listRecords(timeSlicedReader(context), admissions, 'local')).map(
    ({ value }) => value,
  )
  const mac = parseMac(text)
  const byMac = mac && admissionsByMac(all).get(mac)
  if (mac !== undefined && byMac === undefined) {
    const ids = newMachineIds({ uuid: undefined, macs: [mac] })
    return { name: mac, hardware: { macs: [mac], uuid: undefined, serial: undefined }, ids }
  }
  const uuid = parseUuid(text)
  const isKnown = all.some(({ machineId }) => machineId === uuid)
  if (uuid !== undefined && !isKnown) {
    return { name: text, hardware: { macs: [], uuid, serial: undefined }, ids: [uuid] }
  }
  const found =
    byMac ??
    findByIdOrName(all, uuid ?? text, namesOf, {
      noMatch: `the cluster does not know a machine ${text}`,
      hint: 'use its MAC address, or a name from "jangada machines"',
    })
  return { name: found.name, hardware: hardwareOf(found, found), ids: [found.machineId] }
}

function machineProfile(machine: string, choice: ProfileChoice): MachineProfileResponse {
  const { name, record, defaults, matches, others, needsSerial } = choice
  const settings = profileSettings
    .filter(({ isSelector }) => !isSelector)
    .map((setting) => {
      const ownValue = record && setting.read(record)
      const inherited = defaults && setting.read(defaults)
      const from =
        ownValue !== undefined ? name : inherited !== undefined ? defaultProfileName : null
      return { name: setting.name, value: ownValue ?? inherited ?? setting.defaultText, from }
    })
  return { machine, profile: name, matches, others, needsSerial, settings }
}
