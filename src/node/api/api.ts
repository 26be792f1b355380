/** The HTTP API of one node, as the web server needs it: routes, permissions and errors. */
import { isJangadaError } from '../../base/errors.ts'
import { alertRoutes } from './alerts/alerts.ts'
import { silenceRoutes } from './alerts/silences.ts'
import { autoscalerRoutes } from './autoscalers/autoscalers.ts'
import type { ApiContext } from './context.ts'
import { bootRoutes } from './machines/boots.ts'
import { connectRoutes } from './machines/connect.ts'
import { rebootRoutes } from './cluster/reboot.ts'
import { drainRoutes } from './machines/drain.ts'
import { forecastRoutes } from './machines/forecast.ts'
import { whatIfRoutes } from './machines/what-if.ts'
import { enrolmentRoutes } from './machines/enrolment.ts'
import { bmcRoutes, machineBmcRoutes } from './machines/bmcs.ts'
import { powerOffRoutes } from './machines/power-off.ts'
import { execRoutes } from './units/exec.ts'
import { acmeChallengeRoutes } from './certificates/acme-challenge.ts'
import { certificateRoutes } from './certificates/certificates.ts'
import { caRoutes } from './cluster/ca.ts'
import { auditRoutes } from './cluster/audit.ts'
import { metricsRoutes } from './cluster/metrics.ts'
import { eventRoutes } from './cluster/events.ts'
import { imageRoutes } from './machines/images.ts'
import { jobRoutes } from './jobs/jobs.ts'
import { scheduleRoutes } from './jobs/schedules.ts'
import { kvRoutes } from './kv/kv.ts'
import { kvLeaseRoutes } from './kv/leases.ts'
import { kvQuotaRoutes } from './kv/quota.ts'
import { kvTxnRoutes } from './kv/txn.ts'
import { kvWatchRoutes } from './kv/watch.ts'
import { logRoutes } from './units/logs.ts'
import { leaveRoutes } from './machines/leave.ts'
import { machineRoutes } from './machines/machines.ts'
import { memberRoutes } from './members/members.ts'
import { planRoutes } from './units/plan.ts'
import { blobRoutes } from './projects/blobs.ts'
import { composeFileRoutes } from './projects/compose-file.ts'
import { projectRoutes } from './projects/projects.ts'
import { powerRoutes } from './machines/power.ts'
import { quorumRoutes } from './members/quorum.ts'
import { rebalanceRoutes } from './units/rebalance.ts'
import { registryRoutes } from './cluster/registries.ts'
import { secretRoutes } from './cluster/secrets.ts'
import { settingsRoutes } from './cluster/settings.ts'
import { snapshotRoutes } from './cluster/snapshot.ts'
import { addressRoutes } from './network/addresses.ts'
import { leaseRoutes } from './network/leases.ts'
import { profileRoutes } from './machines/profiles.ts'
import { subnetRoutes } from './network/subnets.ts'
import { checkRoutes } from './cluster/checks.ts'
import { tokenRoutes } from './cluster/tokens.ts'
import { upgradeRoutes } from './cluster/upgrade.ts'
import { usageRoutes } from './units/usage.ts'
import { unitRoutes } from './units/units.ts'
import { volumeArchiveRoutes, volumeOperationRoutes } from './volumes/operations.ts'
import { volumeRoutes } from './volumes/volumes.ts'
import { serviceRoutes } from './services/services.ts'
import { manyUnitsRoutes } from './units/many.ts'
import { unitWriteRoutes } from './units/writes.ts'
import { auditedGroup, currentAuthor, recordingRevisions } from './audited.ts'
import { authorize } from './auth.ts'
import { codedError, notFound } from './errors.ts'
import { dashboardRoutes } from './dashboard/routes.ts'
import { withFailoverHeaders } from './failover.ts'
import { fleetApi } from './fleet/fleet.ts'
import type { ApiClient, Caller, RouteGroup, RoutePermissions } from './route.ts'
import { upToDateMs } from '../replica/store/freshness-check.ts'
import { RecentCopy } from '../replica/store/recent-copy.ts'
import { OpenRequests } from './open-requests.ts'
import { errorResponseSchema } from './error-responses.ts'
import { openApiRoute } from './openapi/openapi.ts'
import { publicRoutes } from './status/public.ts'
import { docsRoutes } from './static/docs.ts'
import { compileSchema } from './validator.ts'
import { backupRoutes, backupTaskRoutes } from './cluster/backups.ts'
import { hostRoutes } from './network/hosts.ts'
import { operationRoutes } from './status/operations.ts'

export type { RouteGroup } from './route.ts'

export interface Api {
  /**
   * The group with the longest prefix comes last: `platform/http/app.ts` answers an error with the
   * last group whose prefix matches.
   */
  readonly groups: readonly RouteGroup[]
  readonly compileSchema: typeof compileSchema
  /** Identifies the client. Rejects if the client is not allowed to use a route that requires `permissions`. */
  authorize(client: ApiClient, permissions: RoutePermissions): Promise<Caller>
}

const mainRoutes = [
  kvRoutes,
  kvTxnRoutes,
  kvLeaseRoutes,
  kvWatchRoutes,
  kvQuotaRoutes,
  publicRoutes,
  docsRoutes,
  machineRoutes,
  connectRoutes,
  bootRoutes,
  powerRoutes,
  powerOffRoutes,
  bmcRoutes,
  machineBmcRoutes,
  drainRoutes,
  rebootRoutes,
  leaveRoutes,
  whatIfRoutes,
  forecastRoutes,
  rebalanceRoutes,
  usageRoutes,
  metricsRoutes,
  unitRoutes,
  unitWriteRoutes,
  manyUnitsRoutes,
  serviceRoutes,
  planRoutes,
  projectRoutes,
  composeFileRoutes,
  blobRoutes,
  jobRoutes,
  autoscalerRoutes,
  scheduleRoutes,
  logRoutes,
  execRoutes,
  tokenRoutes,
  enrolmentRoutes,
  eventRoutes,
  alertRoutes,
  silenceRoutes,
  auditRoutes,
  imageRoutes,
  snapshotRoutes,
  backupRoutes,
  backupTaskRoutes,
  upgradeRoutes,
  memberRoutes,
  quorumRoutes,
  settingsRoutes,
  addressRoutes,
  subnetRoutes,
  profileRoutes,
  leaseRoutes,
  volumeRoutes,
  volumeOperationRoutes,
  volumeArchiveRoutes,
  registryRoutes,
  secretRoutes,
  caRoutes,
  hostRoutes,
  operationRoutes,
  certificateRoutes,
  acmeChallengeRoutes,
  checkRoutes,
]

export function createApi(nodeContext: ApiContext): Api {
  const context = {
    ...nodeContext,
    store: recordingRevisions(nodeContext.store),
    author: () => currentAuthor(nodeContext.machineName),
  }
  const routes = mainRoutes.flatMap((createRoutes) => createRoutes(context))
  const main: RouteGroup = {
    prefix: '',
    answersHead: true,
    routes: [...routes, ...dashboardRoutes(context, routes), openApiRoute(context, () => groups)],
    errorSchema: errorResponseSchema,
    notFound,
    toErrorBody: (error, request, reply) => {
      const coded = codedError(context, request, error)
      reply.code(coded.status)
      // This header makes a browser prompt for a password. The user enters a token as the password.
      if (coded.status === 401) reply.headers({ 'www-authenticate': 'Basic realm="Jangada"' })
      return { error: coded.toBody() }
    },
  }
  const groups: readonly RouteGroup[] = [main, fleetApi(context)]
  const access = checkedAccess(context)
  return {
    // A restricted worker forwards requests before they reach its audit log. Instead, the answering voter records them
    // in its own audit log.
    groups: groups
      .map((group) => access.openRequests.guardGroup(group))
      .map((group) => auditedGroup(context, group))
      .map((group) => withFailoverHeaders(context, group))
      .map((group) => forwardFromWorker(context, group)),
    compileSchema,
    authorize: access.authorize,
  }
}

/**
 * Checks the caller of each request against recent records, and repeats the check while a long request runs.
 */
export function checkedAccess(
  context: ApiContext,
): Pick<Api, 'authorize'> & { readonly openRequests: OpenRequests } {
  const copy = new RecentCopy(context.store, context.clock)
  return {
    authorize: async (client, permissions) => {
      const { bearer, machine } = client
      // A restricted worker does not check the caller. It forwards the request to a voter, which does.
      const isCheckedHere = permissions.access !== 'open' && context.apiForwarder?.() === undefined
      if (isCheckedHere && (bearer ?? machine) !== undefined) await copy.refresh(upToDateMs)
      try {
        return await authorize(context, client, permissions)
      } catch (error) {
        if (!isJangadaError(error, 'JGD_TOKEN_INVALID')) throw error
      }
      // The token may be newer than this node's copy.
      await copy.catchUp()
      return authorize(context, client, permissions)
    },
    openRequests: new OpenRequests({
      clock: context.clock,
      authorize: async (client, route) => {
        await copy.refresh(0)
        return authorize(context, client, route)
      },
    }),
  }
}

/** Wraps the routes so that a restricted worker forwards their requests to a voter. */
const forwardFromWorker = ({ apiForwarder }: ApiContext, group: RouteGroup): RouteGroup => ({
  ...group,
  routes: group.routes.map((route) =>
    route.isNeverForwarded === true
      ? route
      : {
          ...route,
          handler: (request, reply) =>
            apiForwarder?.()?.forward(group, route, request, reply) ??
            route.handler(request, reply),
        },
  ),
})
