/** Upgrades the `jangada` binary of all machines. The leader carries out what these routes record. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { isSha256 } from '../../../base/image-manifest.ts'
import { binaryFeatureLevel, firstFeatureLevel } from '../../../core/records/features.ts'
import {
  clusterSettings,
  machines,
  members,
  upgradedMachines,
  upgrades,
} from '../../../core/records/keyspace.ts'
import type { UpgradeRecord } from '../../../core/records/upgrade-schemas.ts'
import { sortForUpgrade } from '../../../core/upgrade/next-step.ts'
import {
  acceptUpgrade,
  pauseUpgrade,
  resumeUpgrade,
  revertUpgrade,
  startUpgrade,
  type UpgradeConditions,
} from '../../../core/upgrade/requests.ts'
import type { Program, ProgramFile } from '../../../ports/program.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  commitAndAwaitLocal,
  readLocalRecord,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { QuorumReport } from '../../leader/quorum-report.ts'
import { toUpgradeMachines } from '../../leader/upgrade-machines.ts'
import type { UpgradeAnswer } from '../operation-answers.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Route, route, uploadOf } from '../route.ts'
import { viewOrUnreachable } from '../status/status.ts'

/** More than ten times the size of a binary. */
const binaryBytesMax = 2 * 1024 ** 3

const intervalMsMax = 7 * 86_400_000

const startQuery = Type.Object({
  sha256: Type.String({ default: '' }),
  size: Type.Integer({ minimum: 1, maximum: binaryBytesMax }),
  /** The time between two machines, in milliseconds. */
  interval: Type.Integer({ minimum: 0, maximum: intervalMsMax, default: 10_000 }),
})

export const upgradeRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/upgrade',
    access: 'read',
    schema: { summary: 'The last upgrade, and the machines in the order of their turns' },
    handler: () => readUpgrade(context),
  }),
  route({
    method: 'POST',
    url: '/v1/upgrade',
    access: 'admin',
    bodyFormat: 'bytes',
    schema: {
      summary: 'Upgrades all machines to the jangada binary in the body',
      querystring: startQuery,
    },
    handler: async ({ query: { sha256, size, interval }, body }) => {
      if (!isSha256(sha256)) {
        throw badRequest('sha256= must have 64 lower-case hex digits', 'sha256sum FILE prints them')
      }
      const chunks = uploadOf(body)
      if (chunks === undefined) {
        throw badRequest('the body must be the binary, as application/octet-stream')
      }
      await uploadAndStart(context, chunks, { file: { sha256, size }, intervalMs: interval })
      return readUpgrade(context)
    },
  }),
  ...(
    [
      ['pause', 'Pauses the upgrade after the current machine', pauseUpgrade],
      ['resume', 'Continues an upgrade that was paused or has failed', resumeUpgrade],
      [
        'accept',
        'Lets the cluster use features that the earlier release does not know',
        acceptUpgrade,
      ],
      ['back', 'Returns all machines to the release from before the upgrade', revertUpgrade],
    ] as const
  ).map(([name, summary, decide]) =>
    route({
      method: 'POST',
      url: `/v1/upgrade/${name}`,
      access: 'admin',
      schema: { summary },
      handler: async () => {
        const nowMs = context.clock.wallMs()
        await changeUpgrade(context, (current, conditions) => decide(current, conditions, nowMs))
        return readUpgrade(context)
      },
    }),
  ),
]

function requireProgram({ program }: ApiContext): Program {
  if (program !== undefined) return program
  throw new JangadaError('JGD_NOT_FOUND', 'this node does not run from a jangada binary', {
    hint: 'start the upgrade on a machine with an installed binary',
  })
}

async function uploadAndStart(
  context: ApiContext,
  chunks: AsyncIterable<Uint8Array>,
  { file, intervalMs }: { readonly file: ProgramFile; readonly intervalMs: number },
): Promise<void> {
  const program = requireProgram(context)
  const { clock, machineId: source, version } = context
  const running = {
    sha256: (await program.running()).sha256,
    size: (await program.running()).size,
    version,
    featureLevel: binaryFeatureLevel,
  }
  const decide = (
    current: UpgradeRecord | undefined,
    conditions: UpgradeConditions,
    info: { readonly version: string; readonly featureLevel: number },
  ): UpgradeRecord => {
    const to = { ...file, ...info }
    const nowMs = clock.wallMs()
    return startUpgrade(current, { to, running, source, intervalMs, nowMs }, conditions)
  }
  // Refuse the request before the binary is sent.
  const current = await readRecord(context.store, upgrades, 'current')
  decide(current?.value, await readConditions(context), running)
  const info = await program.stage(chunks, file)
  await changeUpgrade(context, (latest, conditions) => decide(latest, conditions, info))
}

/** Writes the record that `decide` returns. */
async function changeUpgrade(
  context: ApiContext,
  decide: (current: UpgradeRecord | undefined, conditions: UpgradeConditions) => UpgradeRecord,
): Promise<void> {
  const { store } = context
  await commitAndAwaitLocal(store, async () => {
    const stored = await readRecord(store, upgrades, 'current')
    const value = decide(stored?.value, await readConditions(context))
    const message = `upgrade to release ${value.to.version}: ${value.state}`
    const isNew = value.startedMs !== stored?.value.startedMs
    return {
      value,
      compare: [unchanged(upgrades.key('current'), stored)],
      then: [
        upgrades.put(value, 'current'),
        // Each machine is asked again, because its binary may have been replaced by hand meanwhile.
        ...(isNew ? [{ kind: 'delete', ...upgradedMachines.range } as const] : []),
        putEvent(context, { kind: 'upgrade.changed', severity: 'info', message }),
      ],
    }
  })
}

async function readConditions({ store }: ApiContext): Promise<UpgradeConditions> {
  const settings = await readLocalRecord(store, clusterSettings, 'cluster')
  const known = await listRecords(store, machines, 'local')
  return {
    featureLevel: settings?.value.featureLevel ?? firstFeatureLevel,
    lost: known.flatMap(({ value: { id, status } }) => (status === 'lost' ? [id] : [])),
  }
}

async function readUpgrade(context: ApiContext): Promise<UpgradeAnswer> {
  const { store } = context
  const upgrade = (await readLocalRecord(store, upgrades, 'current'))?.value
  const records = {
    machines: (await listRecords(store, machines, 'local')).map(({ value }) => value),
    members: (await listRecords(store, members, 'local')).map(({ value }) => value),
    upgraded: (await listRecords(store, upgradedMachines, 'local')).map(({ value }) => value),
  }
  const { leader, voters } = await viewOrUnreachable(context)
  // Only the leader knows whether the members answer. The order does not depend on it.
  const quorum: QuorumReport = {
    leader: leader ?? 0,
    term: 0,
    isJoint: false,
    pendingChange: '',
    members: records.members.map(({ memberId }) => ({
      memberId,
      votes: voters.some((voter) => voter === memberId),
      answers: true,
      silentMs: 0,
      behindMs: 0,
      isAtLeast: false,
      behindEntries: 0,
    })),
  }
  const versions = new Map(records.machines.map(({ id, version }) => [id, version]))
  // After an upgrade, this is the order of the next one.
  const direction = upgrade === undefined || upgrade.state === 'done' ? {} : upgrade
  const ordered = sortForUpgrade(toUpgradeMachines(records, upgrade, quorum), direction)
  return {
    upgrade: upgrade === undefined ? null : toRow(upgrade),
    machines: ordered.map(({ id, name, role, status, isUpgraded }) => ({
      id,
      name,
      role,
      status,
      version: versions.get(id) ?? '',
      isUpgraded,
      isCurrent: upgrade?.state !== 'done' && upgrade?.machine === id && !isUpgraded,
    })),
  }
}

const toRow = ({
  to,
  from,
  state,
  reason,
  startedMs,
  backUntilMs,
}: UpgradeRecord): NonNullable<UpgradeAnswer['upgrade']> => ({
  to,
  from,
  state,
  reason,
  startedMs,
  ...(backUntilMs !== undefined && { backUntilMs }),
})
