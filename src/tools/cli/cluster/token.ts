import type { InferredOptionTypes } from 'yargs'
import { caLifetime } from '../../../core/trust/certificate.ts'
import { permissionsText } from '../../../core/trust/token-limits.ts'
import { nameOrId } from '../../../core/trust/token-name.ts'
import type { TokenRow } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup, usageError } from '../command.ts'
import { chooseNode, type ConnectionArguments } from '../connection.ts'
import { isContextName, localContext } from '../contexts/saved-contexts.ts'
import { agoText, durationText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { choice, duration, tableOptions, repeatableText, wholeNumber, words } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import { joinLine } from './start-node.ts'
import { permittedUnits } from '../units/unit-names.ts'

const scopes = ['machine', 'monitor', 'read', 'deploy', 'admin'] as const
const highestRoles = ['worker', 'voter'] as const

/** The options that set the permissions of a token, apart from `--scope`. */
const permissionsOptions = {
  privileged: {
    type: 'boolean',
    describe: 'With --scope deploy: units may have host mounts, devices and other host access',
  },
  'host-units': {
    type: 'boolean',
    describe: 'With --scope deploy: units may run as root under systemd; implies --privileged',
  },
  units: repeatableText(
    "Limit the access to these units, such as 'web-*', or shop-web for all replicas of a deployed service; may be repeated",
  ),
  machines: repeatableText(
    'Limit the access to machines with this label, such as disk=ssd; may be repeated',
  ),
} as const

/** The options as the API expects them. */
const requestedPermissions = async (
  node: NodeClient,
  {
    privileged,
    'host-units': hostUnits,
    units,
    machines,
  }: InferredOptionTypes<typeof permissionsOptions>,
): Promise<Readonly<Record<string, unknown>>> => ({
  ...(privileged !== undefined && { privileged }),
  ...(hostUnits !== undefined && { hostUnits }),
  ...(units && { units: await permittedUnits(node, units) }),
  ...(machines && { machines: valuesByLabel(machines) }),
})

const add = defineCommand({
  command: 'add [name]',
  describe: 'Create a token and print it',
  builder: (yargs) =>
    yargs
      .positional('name', {
        type: 'string',
        describe:
          'Who gets the API token, such as alice or shop-ci; events, revisions and the audit log show it',
      })
      .options({
        scope: choice(
          'What the token is for: machine (default) to join machines; monitor, read (default with a name), deploy or admin for the API',
          scopes,
        ),
        voter: { type: 'boolean', describe: 'The machines may become voters' },
        ceiling: choice('Highest role of the machines: worker (default) or voter', highestRoles),
        uses: { default: 1, ...wholeNumber('Number of machines that may join (default 1)') },
        ...permissionsOptions,
        project: {
          type: 'string',
          requiresArg: true,
          describe: 'Limit the access to this Compose project',
        },
        ttl: duration('Lifetime, such as 30m, 12h or 7d (default 24h, or 90d with a name)'),
      })
      .example([
        ['$0 token add --voter --uses 2', ''],
        ['$0 token add grafana --scope monitor --ttl 30d', ''],
        ["$0 token add web-ci --scope deploy --units 'web-*'", ''],
        ['$0 token add alice --scope deploy --project shop', ''],
      ])
      .epilogue(
        'A "monitor" token can read states. A "read" token can also read unit files, output and keys. A "deploy" token can also ' +
          'change units, and an "admin" token can do everything. The token is not shown again: the cluster stores only its hash.',
      ),
  handler: async (args) => {
    const { environment, name, voter, ceiling, uses, ttl: ttlMs, json } = args
    const scope = args.scope ?? (name === undefined ? 'machine' : 'read')
    const isForMachines = scope === 'machine'
    if (!isForMachines && (voter || ceiling !== undefined)) {
      throw usageError('--voter and --ceiling work only with --scope machine, and without a name')
    }
    const node = openNode(args)
    const token = await node.createToken({
      ...(await requestedPermissions(node, args)),
      ...(args.project !== undefined && { project: args.project }),
      // The API calls the scope `role`.
      role: scope,
      roleCeiling: voter ? 'voter' : (ceiling ?? 'worker'),
      uses,
      ...(name !== undefined && { name }),
      ...(ttlMs !== undefined && { ttlMs }),
    })
    if (json) {
      printJson(environment, token)
      return
    }
    environment.printLines(`${token.token}\n`)
    // A script reads only the token on standard output. A user at a terminal also sees the next step.
    if (!environment.isOutputTty) return
    if (!isForMachines) {
      return environment.stderr([
        'next, on the computer that gets the access:',
        `  ${await contextLine(args, node, token.token)}`,
      ])
    }
    environment.stderr([
      `next, on ${uses === 1 ? 'the' : 'each'} new machine:`,
      `  ${joinLine(environment, await addressOf(node), token.token)}`,
    ])
  },
})

async function addressOf(node: NodeClient): Promise<string> {
  const [{ machineId }, { machines }] = await Promise.all([node.getNode(), node.listMachines()])
  return machines.find(({ id }) => id === machineId)?.address ?? 'ADDRESS'
}

/** The line that saves a token as the current context. `echo` is built into the shell, so `ps` does not show the token. */
async function contextLine(
  args: ConnectionArguments & { readonly project?: string | undefined },
  node: NodeClient,
  text: string,
): Promise<string> {
  const chosen = await chooseNode(args)
  let { endpoint } = chosen
  if (endpoint === undefined || endpoint.startsWith('unix://'))
    endpoint = `https://${await addressOf(node)}`
  const wanted = args.project ?? chosen.context ?? ''
  const context = isContextName(wanted) && wanted !== localContext.name ? wanted : 'cluster'
  return `echo ${text} | jangada context add ${context} --endpoint ${endpoint} --token-file - && jangada context use ${context}`
}

/** Groups the values by label. Giving both `disk=ssd` and `disk=nvme` allows either value, as in `MachineMetadata=`. */
function valuesByLabel(labels: readonly string[]): Readonly<Record<string, readonly string[]>> {
  const values = new Map<string, readonly string[]>()
  for (const text of labels) {
    const [, label = '', value = ''] = /^([^=]+)=([^=]+)$/.exec(text) ?? []
    if (label === '') throw usageError(`"${text}" is not a label`, 'use KEY=VALUE')
    values.set(label, [...(values.get(label) ?? []), value])
  }
  return Object.fromEntries(values)
}

const columns = (nowMs: number): readonly Column<TokenRow>[] => [
  { name: 'id', cell: ({ id }) => id },
  { name: 'name', cell: ({ name = '' }) => name },
  { name: 'scope', cell: ({ scope }) => scope },
  { name: 'ceiling', cell: ({ scope, roleCeiling }) => (scope === 'machine' ? roleCeiling : '') },
  {
    name: 'uses',
    cell: ({ scope, usesLeft }) => {
      if (scope !== 'machine') return ''
      if (usesLeft === 0) return 'used up'
      return String(usesLeft)
    },
  },
  { name: 'created', cell: ({ createdMs }) => agoText(createdMs, nowMs) },
  {
    name: 'used',
    cell: ({ lastUsedMs }) => (lastUsedMs === null ? 'never' : agoText(lastUsedMs, nowMs)),
  },
  {
    name: 'expires',
    cell: ({ expiresMs }) => {
      if (expiresMs >= caLifetime.notAfterMs) return 'never'
      return expiresMs <= nowMs ? 'expired' : `in ${durationText(expiresMs - nowMs)}`
    },
  },
  { name: 'permissions', cell: permissionsText },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List tokens, without their secrets',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const { environment, json } = args
    const response = await openNode(args).listTokens()
    if (json) {
      printJson(environment, response)
      return
    }
    printTable(args, columns(environment.wallMs()), response.tokens)
    const oldCaTokens = response.tokens.filter(({ hasOldCaPin }) => hasOldCaPin)
    if (oldCaTokens.length > 0) {
      const names = oldCaTokens.map(nameOrId).join(', ')
      environment.stderr([
        `created before the CA was rotated: ${names}; replace these tokens if the key of the old CA was stolen`,
      ])
    }
    warnAboutSilentMachines(environment, response.silentMachines)
  },
})

function warnAboutSilentMachines(
  { stderr }: Pick<CommandEnvironment, 'stderr'>,
  machines: readonly string[],
): void {
  if (machines.length === 0) return
  stderr(`the column USED may be out of date: no response from ${machines.join(', ')}\n`)
}

const rm = defineCommand({
  command: 'rm <names..>',
  describe: 'Revoke tokens',
  builder: (yargs) =>
    yargs
      .positional('names', words('Names or ids of tokens, as listed by "jangada token ls"'))
      .epilogue('Machines that joined with a revoked token stay in the cluster.'),
  handler: async (args) => {
    const { environment, names, json } = args
    const node = openNode(args)
    for (const name of names) {
      await node.revokeToken(name)
      if (!json) environment.printLines(`Token ${name} revoked\n`)
    }
    if (json) printJson(environment, { removed: names })
  },
})

export const token = defineGroup('token', 'Create, list and revoke tokens', [add, ls, rm])
