/**
 * `/_coreos.com/fleet`: a read-only view of the cluster's records, with the key layout and JSON format of fleet's registry
 * (`registry/*.go` of fleet 1.0).
 */
import { fromHex } from '../../../../base/encoding/bytes.ts'
import { forEachYielding } from '../../../../base/concurrency/parts.ts'
import { systemdWordsOf } from '../../../../base/units/run-text.ts'
import { isWithin, type Path, pathText } from '../../../../core/records/etcd-v2-keys.ts'
import type { UnitStateRecord } from '../../../../core/records/schemas/unit.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import {
  type ClusterRecords,
  readClusterWithFiles,
} from '../../../cluster-state/cluster-records.ts'
import { unitFileOf } from '../../../cluster-state/unit-files.ts'
import type { StoreContext } from '../../../cluster-state/record-access.ts'
import { statesYielding } from '../../fleet/states.ts'
import type { Caller } from '../../route.ts'
import { type FleetCurrentState, fleetCurrentStatesYielding } from '../../rows.ts'
import { V2Error } from './errors.ts'
import type { Listing, TreeNode } from './nodes.ts'
import type { KeysRequest } from './request.ts'
import { listedNodesMax, tooLargeListError } from './tree.ts'
import { isTemplate } from '../../../../core/units/names.ts'

const viewRoot: Path = ['_coreos.com']
const registry: Path = [...viewRoot, 'fleet']

/** A path below `registry`, and the value there. A directory has no value. */
type Entry = readonly [path: Path, value?: string]

export const isInFleetView = (path: Path): boolean => isWithin(path, viewRoot)

/**
 * An anonymous caller can be any process on any machine, so it sees only what the public status shows. Unit files may
 * hold secrets, so only callers with a credential see them. Rejects with `V2Error`.
 */
export async function readFleetView(
  context: StoreContext,
  { method, path, recursive, quorum, wait }: KeysRequest,
  caller: Caller,
): Promise<Listing> {
  if (method !== 'GET' && method !== 'HEAD') {
    throw new V2Error(
      'readOnly',
      `${pathText(viewRoot)} is a view: change units with jangada or fleetctl`,
    )
  }
  if (wait)
    throw new V2Error('invalidField', `"wait" does not work below ${pathText(viewRoot)}: poll it`)
  const records = await readClusterWithFiles(context, quorum ? 'linearizable' : 'local')
  const { revision, settings } = records
  const isPublic = caller.kind === 'anonymous'
  if (isPublic && (settings?.status ?? 'full') !== 'full') {
    const cause = `the setting status=${settings?.status} hides units and machines: use a token, with etcd=tls`
    throw new V2Error('unauthorized', cause)
  }
  const nodes = await new TimeSlices(context.clock).runToEnd(
    nodesYielding(records, isPublic, path, recursive),
  )
  const requestedAndAncestors = path.map((_, depth) => pathText(path.slice(0, depth + 1)))
  const missing = requestedAndAncestors.find((key) => !nodes.has(key))
  const top = nodes.get(pathText(path))
  if (top === undefined) throw new V2Error('keyNotFound', missing ?? '', revision)
  if (nodes.size > listedNodesMax) throw tooLargeListError(path, revision)
  return { top, contents: nodes.values(), revision }
}

/** The requested node `top`, its ancestors and its listed descendants, by `pathText`. All have the current revision. */
function* nodesYielding(
  records: ClusterRecords,
  isPublic: boolean,
  top: Path,
  isRecursive: boolean,
): Generator<undefined, ReadonlyMap<string, TreeNode>> {
  const nodes = new Map<string, TreeNode>()
  const indexes = { createdIndex: records.revision, modifiedIndex: records.revision }
  const depthMax = isRecursive ? Infinity : top.length + 1
  const scheduled = yield* fleetCurrentStatesYielding(records)
  const states = yield* statesYielding(records)
  yield* forEachYielding(entriesOf(records, isPublic, scheduled, states), ([below, value]) => {
    const full = [...registry, ...below]
    for (let depth = 1; depth <= Math.min(full.length, depthMax); depth += 1) {
      const path = full.slice(0, depth)
      if (!isWithin(top, path) && !isWithin(path, top)) return
      const isFile = depth === full.length && value !== undefined
      nodes.set(pathText(path), { path, ...indexes, ...(isFile && { value }) })
    }
  })
  return nodes
}

function* entriesOf(
  records: ClusterRecords,
  isPublic: boolean,
  scheduled: (unit: string) => FleetCurrentState,
  unitStates: readonly UnitStateRecord[],
): Generator<Entry> {
  for (const directory of ['job', 'machines', 'state', 'states']) yield [[directory]]
  for (const { id, status, address, metadata } of records.machines.values()) {
    if (status === 'ready')
      yield [['machines', id, 'object'], JSON.stringify(machineState(id, address, metadata))]
  }
  for (const unit of records.units.values()) {
    const { name, hash, desired, file } = unit
    if (isPublic && isTemplate(name)) continue
    if (!isPublic) yield [['unit', hash], JSON.stringify({ Raw: file })]
    yield [['job', name, 'object'], JSON.stringify({ Name: name, UnitHash: [...fromHex(hash)] })]
    yield [['job', name, 'target-state'], desired]
    const { machine, state } = scheduled(name)
    if (machine === undefined || unitFileOf(unit).isGlobal) continue
    yield [['job', name, 'target'], machine]
    if (state === 'launched') yield [['job', name, 'job-state'], machine]
  }
  for (const state of unitStates) {
    const { unit, machine, hash, fileError: load = 'loaded' } = state
    const { active, sub } = systemdWordsOf(state)
    const states = { loadState: load, activeState: active, subState: sub }
    const value = JSON.stringify({ ...states, machineState: machineState(machine), unitHash: hash })
    yield [['state', unit], value]
    yield [['states', unit, machine], value]
  }
}

/** A machine in fleet's JSON. Inside the state of a unit, fleet sets only the machine's id. */
const machineState = (
  id: string,
  address = '',
  metadata: Readonly<Record<string, string>> | null = null,
) => ({ ID: id, PublicIP: address, Metadata: metadata, Capabilities: null, Version: '' })
