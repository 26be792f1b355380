/**
 * Builds the descriptions of containers and services in the overlay network. A unit with `ClusterSocket=`, such as a
 * reverse proxy, lists these descriptions through that socket.
 */
import { machineId } from '../../../base/ids.ts'
import { textMax } from '../../../core/records/fields.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import type { DescriptionRecord } from '../../../core/records/schemas/overlay.ts'
import { containerFor } from '../../../core/units/container.ts'
import { defaultHostnameOf } from '../../../core/units/default-hostname.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'
import { isAlias } from '../../../core/units/sections/overlay.ts'
import { toHex, utf8 } from '../../../base/encoding/bytes.ts'
import { sha1 } from '../../../base/encoding/sha1.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { unitFileOf, containerUnitOf } from '../../cluster-state/unit-files.ts'
import type { ServiceUnits } from './service-units.ts'

/** A container is not listed if its labels, as JSON, exceed this length. */
const labelCharactersMax = 32_768

type Machine = Pick<MachineRecord, 'id' | 'name' | 'address'>

/** The container is undefined if the unit file needs an environment file from the unit's machine. */
function readContainer({ name, file }: Pick<UnitRecord, 'name' | 'file'>, machine: Machine) {
  const spec = containerUnitOf(name, file)
  const facts = {
    machineId: machineId(machine.id),
    hostname: machine.name,
    address: machine.address,
  }
  const result = spec && containerFor(spec, { ...facts, files: new Map() })
  return { spec, container: result?.kind === 'ready' ? result.container : undefined }
}

/**
 * The host name that the unit's file sets, or else the one that its container gets if it keeps data, which only its
 * machine knows. Undefined if the name could not be resolved.
 */
export function hostnameOf(unit: UnitRecord, machine: Machine): string | undefined {
  const { spec, container = { Image: '' } } = readContainer(unit, machine)
  const owner = {
    unit: unit.name,
    isGlobal: spec?.placement.global === true,
    machineId: machine.id,
  }
  const name = defaultHostnameOf(container, owner) ?? container.Hostname ?? ''
  return isAlias(name) ? name : undefined
}

/**
 * Reverse proxies such as Traefik route by container labels. The labels come from the unit file, not from the agent, so
 * a machine cannot claim the routes of units that are not placed on it. `ports` are the exposed ports that the agent
 * has reported.
 */
export function describeContainer(
  { name: unit, file }: Pick<UnitRecord, 'name' | 'file'>,
  machine: Machine,
  facts: Pick<DescriptionRecord, 'id' | 'ports' | 'createdMs'>,
): DescriptionRecord {
  const { spec, container } = readContainer({ name: unit, file }, machine)
  const { Image: image = '', Labels = {} } = container ?? {}
  const name = spec?.containerName ?? containerNameOf(unit)
  const hasKnownLabels =
    container !== undefined && JSON.stringify(Labels).length <= labelCharactersMax
  return {
    v: 1,
    ...facts,
    unit,
    name: name.slice(0, textMax),
    image: image.slice(0, textMax),
    ...(hasKnownLabels ? { labels: Labels } : { labels: {}, isUnknown: true }),
  }
}

/** A service is on no particular machine. */
const anyMachine = { id: '0'.repeat(32), name: 'machine', address: '0.0.0.0' }

/**
 * As in Swarm, the service has its new labels from the beginning of an update.
 * Returns `earlier` if nothing has changed.
 */
export function describeService(
  name: string,
  units: ServiceUnits,
  model: Pick<ClusterModel, 'services' | 'machineCountOf'>,
  earlier: DescriptionRecord | undefined,
  nowMs: number,
): DescriptionRecord {
  const record = model.services.get(name)?.value
  const target = record?.kind === 'named' ? record.history.at(-1)?.version : record?.target
  const unit = units.first(target?.revision)
  const { isGlobal, overlay } = unitFileOf(unit)
  const replicas = units.countLaunched(model.machineCountOf)
  const id = toHex(sha1(utf8(`${unit.hash} ${replicas}`))).slice(0, 12)
  if (earlier?.id === id) return earlier
  const createdMs =
    earlier?.createdMs ?? units.values().reduce((ms, each) => Math.min(ms, each.submittedMs), nowMs)
  const ports = [...(overlay?.ports ?? [])]
  const updatedMs = earlier ? nowMs : createdMs
  const description = describeContainer(unit, anyMachine, { id, ports: [], createdMs })
  return { ...description, unit: name, service: { isGlobal, replicas, ports, updatedMs } }
}
