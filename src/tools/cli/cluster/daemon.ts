import { bootLinksMax } from '../../../base/network/boot-links.ts'
import { hasControlCharacters } from '../../../base/text/control-characters.ts'
import { isRestrictedLabel, restrictedPrefix } from '../../../base/machines/restricted-label.ts'
import { parseBytes } from '../../../core/units/docker-values.ts'
import { absolutePathOf, defineCommand, usageError } from '../command.ts'
import { choice, completes, text, repeatableText } from '../options.ts'
import { isTokenGiven } from '../token-file.ts'
import { joinTokenFileOption, readJoinToken } from './join.ts'
import { machineConfig, machineOptions } from './machine-options.ts'

const logLevels = ['debug', 'info', 'warn', 'error'] as const

export const daemon = defineCommand({
  command: 'daemon',
  describe: 'Run the node in the foreground',
  builder: (yargs) =>
    yargs
      .options({
        ...machineOptions,
        link: repeatableText('Netboot blank machines on this network interface; repeatable'),
        'kernel-argument': repeatableText(
          'Kernel argument for the machines that this node boots; repeatable',
        ),
        metadata: repeatableText('Label of this machine, KEY=VALUE; repeatable'),
        join: text('First join the cluster at this address; needs a join token'),
        'token-file': joinTokenFileOption,
        'docker-socket': text('Socket of the container engine (default /var/run/docker.sock)'),
        'engine-restart': {
          type: 'boolean',
          default: true,
          describe: 'Restart a stuck dockerd; --no-engine-restart only reports it',
        },
        'volume-pool': {
          ...text('Directory on btrfs for volumes with copies (default: a file)'),
          ...completes('directories'),
        },
        'volume-pool-room': text('Free space that a pool in a file keeps, such as 20G'),
        socket: text('Socket on which the node serves the CLI (default /run/jangada/jangada.sock)'),
        'log-level': {
          default: 'info' as const,
          ...choice('Lowest level to log: debug, info (default), warn or error', logLevels),
        },
      })
      .example([
        ['$0 daemon', ''],
        ['$0 daemon --link eth1', 'Also boots blank machines'],
        ['$0 daemon --join 10.77.0.1 --token-file /run/join-token', ''],
      ])
      .epilogue(
        'The service jangada.service runs this command. With an empty state directory, the node waits for ' +
          '"jangada init" or "jangada join". Containers keep running when the node stops.',
      ),
  handler: async (args) => {
    const { defaults, up: runNode } = args.environment
    const { join: host } = args
    if (host !== undefined && !isTokenGiven(args)) {
      throw usageError(
        '--join needs a join token, in --token-file or $JANGADA_TOKEN',
        'create a token on a machine of the cluster: jangada token add',
      )
    }
    const bootLinks = [...new Set(args.link ?? [])]
    if (bootLinks.length > bootLinksMax) {
      throw usageError(
        `--link names ${bootLinks.length} interfaces, and a machine boots others on at most ${bootLinksMax}`,
        'use another machine for the other links',
      )
    }
    const volumePool = absolutePathOf(args, 'volume-pool')
    const room = args['volume-pool-room']
    await runNode({
      ...machineConfig(args),
      socketPath: absolutePathOf(args, 'socket') ?? defaults.socketPath,
      dockerSocket: absolutePathOf(args, 'docker-socket') ?? defaults.dockerSocket,
      allowsEngineRestart: args['engine-restart'],
      ...(volumePool && { volumePool }),
      ...(room !== undefined && { volumePoolRoomBytes: parseRoom(room) }),
      metadata: parseLabels(args.metadata ?? []),
      bootLinks,
      kernelArguments: args['kernel-argument'] ?? [],
      logLevel: args['log-level'],
      join: host === undefined ? undefined : { host, readToken: () => readJoinToken(args) },
    })
  },
})

function parseRoom(size: string): number {
  const bytes = parseBytes(size) ?? 0
  if (bytes >= 512 * 2 ** 20) return bytes
  throw usageError(
    `--volume-pool-room ${size} is not a size of at least 512M`,
    'use a size such as 20G',
  )
}

function parseLabels(labels: readonly string[]): Record<string, string> {
  return Object.fromEntries(
    labels.map((label) => {
      const equals = label.indexOf('=')
      if (equals < 1 || hasControlCharacters(label)) {
        throw usageError(`--metadata ${label} is not a label`, 'use KEY=VALUE in one line')
      }
      if (isRestrictedLabel(label)) {
        throw usageError(
          `--metadata ${label}: a machine cannot give itself a label that begins with "${restrictedPrefix}"`,
          `remove the option, and run on a machine that may vote: jangada machine label MACHINE ${label}`,
        )
      }
      return [label.slice(0, equals), label.slice(equals + 1)]
    }),
  )
}
