/** The route of `jangada doctor`: asks all machines for their facts, and judges them and the cluster. */
import * as Type from 'typebox'
import { statusOf } from '../../../base/machines/status.ts'
import { findUnsavedData } from '../../../core/backups/coverage.ts'
import { checkCluster } from '../../../core/conditions/checks/cluster.ts'
import type { Inspection } from '../../../core/conditions/checks/inspection.ts'
import { backupTargets, receivers } from '../../../core/records/keyspace.ts'
import { operationsOf, plannedAbsence } from '../../../core/upgrade/maintenance.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { waitAtMost } from '../../../ports/clock.ts'
import { inspectCall } from '../../agent/status/inspection.ts'
import { readDataUsers } from '../../backups/coverage.ts'
import { askMachines } from '../../cluster-state/ask-machines.ts'
import { type ClusterRecords, readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readMaintenance } from '../../cluster-state/maintenance.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { shortMachineIdsOf } from '../../workloads/units/short-machine-ids.ts'
import type { ApiContext } from '../context.ts'
import { list, namedSchema, oneOf, string, strings } from '../fields.ts'
import { readQuorum } from '../members/quorum.ts'
import { nullable, type Shape } from '../responses.ts'
import { type Route, route } from '../route.ts'
import { readJudgedRoutes } from '../../cluster-state/route-health.ts'
import { readOperationRows } from '../status/operations.ts'
import { readServiceRows } from '../services/rows.ts'
import { isStalled } from '../../../base/units/services.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'

/** For all machines together. Those that have not answered by then count as silent. */
const inspectionsMsMax = 30_000

const findingSchema = namedSchema('Finding', 'A problem, on one machine or on many.', {
  check: string('The name of the problem, such as `EngineReady` or `Package:nftables`.'),
  severity: oneOf(['error', 'warning']),
  problem: string('What is wrong. A measurement in it is that of one of the machines.'),
  next: string('How to fix it.'),
  machines: strings('The names of the machines; empty for a problem of the whole cluster.'),
})

const checksResponseSchema = namedSchema('ChecksResponse', 'The results of the checks.', {
  findings: list(findingSchema, 'Errors come first.'),
  checked: list(
    Type.Object({
      name: string('The name of the machine.'),
      kernel: string('The release of its kernel.'),
      engine: nullable(string('The version of its engine; null if that does not answer.')),
    }),
    'The machines that have answered.',
  ),
})
export type ChecksResponse = Shape<typeof checksResponseSchema>

export const checkRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/checks',
    access: 'read',
    schema: {
      operationId: 'runChecks',
      summary: 'Checks all machines and the cluster, and changes nothing',
      responses: { 200: checksResponseSchema },
    },
    handler: () => runChecks(context),
  }),
]

async function runChecks(context: ApiContext): Promise<ChecksResponse> {
  const records = await readClusterWithFiles(context)
  const maintenance = await readMaintenance(context.store, records.revision)
  const machines = [...records.machines.values()]
  const ready = machines.filter((machine) => statusOf(machine) === 'ready')
  const [inspections, quorum] = await Promise.all([inspectAll(context, ready), readQuorum(context)])
  const hasReceivers = (await listRecords(context.store, receivers, 'local')).length > 0
  const isStoreFull = records.storeFull !== undefined
  const shortIds = shortIdsIn(records)
  const targets = (await listRecords(context.store, backupTargets, 'local')).map(
    ({ value }) => value,
  )
  const unsaved = findUnsavedData(targets, records.volumes, await readDataUsers(context, records))
  return {
    findings: checkCluster({
      machines,
      inspections,
      quorum,
      plannedAbsence: (machine) => plannedAbsence(machine, maintenance),
      isStoreFull,
      hasReceivers,
      shortIds,
      unsaved,
      routes: await readJudgedRoutes(context),
      stalled: await readStalled(context),
      stopped: [...operationsOf(maintenance)].filter(({ state }) => state === 'failed'),
    }),
    checked: ready.flatMap(({ id, name }) => {
      const found = inspections.get(id)
      return found ? { name, kernel: found.kernel, engine: found.engine?.version ?? null } : []
    }),
  }
}

async function readStalled(context: ApiContext): Promise<string[]> {
  const services = await readServiceRows(timeSlicedReader(context))
  const operations = await readOperationRows(context)
  return [
    ...services.filter(isStalled).map(({ name }) => name),
    ...operations.filter((each) => each.isStalled).map(({ title }) => title),
  ]
}

function shortIdsIn({ units }: ClusterRecords): ReadonlyMap<string, string> {
  const found = new Map<string, string>()
  for (const unit of units.values()) {
    const { rules: placement } = unitFileOf(unit)
    if (placement === undefined) continue
    for (const id of shortMachineIdsOf({ placement })) found.set(id, unit.name)
  }
  return found
}

async function inspectAll(
  context: ApiContext,
  machines: readonly MachineRecord[],
): Promise<ReadonlyMap<string, Inspection>> {
  const inspections = new Map<string, Inspection>()
  const end = new AbortController()
  const asking = askMachines(context, machines, async (id) => {
    if (!end.signal.aborted) inspections.set(id, await context.askMachine(id, inspectCall, {}))
  })
  await waitAtMost(context.clock, inspectionsMsMax, asking).finally(() => end.abort())
  return new Map(inspections)
}
