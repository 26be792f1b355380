/**
 * The public images that the examples and the documentation name. A rack reaches no registry, so it has a stand-in
 * under each name. `test/examples/images.test.ts` fails if an example names another image.
 */
import path from 'node:path'
import { examplesDirectory, hostNames } from '../../../rack/demo/expected-state.ts'
import { publicBusyboxImages } from '../../../rack/lifecycle/images.ts'
import type { Rack } from '../../../rack/rack.ts'
import {
  busyboxForNode,
  debianRoot,
  debianWithPackages,
  nodeWithPackages,
  withoutUnneededFiles,
} from './base-images.ts'

const importMsMax = 900_000

type OnStage = (what: string) => void

interface StandIn {
  /** The instructions of the public image's Dockerfile on which the examples rely. */
  readonly instructions: readonly string[]
  /** Resolves with the arguments of `tar --create` that select the files. The first call can take minutes. */
  readonly files: (onStage: OnStage) => Promise<readonly string[]>
}

const nodeFiles = ['app', 'usr/local/bin/node', 'usr/local/bin/npm', 'usr/local/lib/node_modules']

/** A host gets these only from `loadStandIns`, because they are large. */
const onRequest = {
  'debian:12': {
    instructions: [],
    files: async (onStage) => ['-C', await debianWithPackages('postgresql', onStage), '.'],
  },
  'node:26-bookworm-slim': {
    instructions: [],
    files: async (onStage) => {
      const debian = await debianWithPackages('load-test', onStage, ['libatomic1'])
      const node = await nodeWithPackages('load-test')
      return ['-C', debian, '.', '-C', node, ...nodeFiles]
    },
  },
  'node:26-alpine': {
    instructions: [],
    files: async () => {
      const busybox = await busyboxForNode()
      const node = await nodeWithPackages('shop/web')
      return ['-C', busybox, '.', '-C', node, ...nodeFiles]
    },
  },

  'nginx:1.28': {
    instructions: ['CMD ["/usr/sbin/nginx", "-g", "daemon off;"]'],
    files: async (onStage) => {
      const debian = await debianRoot('nginx', 'trixie', ['nginx'], onStage)
      return [
        ...withoutUnneededFiles,
        '--exclude=./etc/nginx/sites-enabled/default',
        '-C',
        debian,
        '.',
      ]
    },
  },
  'postgres:17': {
    instructions: [
      'ENV PATH=/usr/lib/postgresql/17/bin:/usr/bin PGDATA=/var/lib/postgresql/data LANG=C.UTF-8',
      'VOLUME /var/lib/postgresql/data',
      'ENTRYPOINT ["/bin/sh", "/postgres-entrypoint.sh"]',
      'CMD ["postgres"]',
      'STOPSIGNAL SIGINT',
      'EXPOSE 5432',
    ],
    files: async (onStage) => {
      const debian = await debianRoot('postgres', 'trixie', ['postgresql-17'], onStage)
      // Debian's package creates a database, which the public image does not have.
      const database = ['--exclude=./var/lib/postgresql/17', '--exclude=./etc/postgresql/17']
      const excluded = [...withoutUnneededFiles, ...database]
      return [...excluded, '-C', debian, '.', '-C', import.meta.dirname, 'postgres-entrypoint.sh']
    },
  },
} as const satisfies Record<string, StandIn>

export type StandInName = keyof typeof onRequest

/** Every host of every rack has busybox from its start. */
export const standInNames: readonly string[] = [...publicBusyboxImages, ...Object.keys(onRequest)]

/** Downloads what the stand-ins need, if it is not in the cache. Call it before a rack starts, to show the progress. */
export async function prepareStandIns(
  names: readonly StandInName[],
  onStage: OnStage,
): Promise<void> {
  for (const name of names) await onRequest[name].files(onStage)
}

/** Gives the hosts these images. The image's id differs from host to host. */
export async function loadStandIns(
  rack: Rack,
  names: readonly StandInName[],
  hosts: readonly string[] = hostNames(rack),
): Promise<void> {
  for (const name of names) {
    const { instructions, files }: StandIn = onRequest[name]
    // `docker import --change` refuses STOPSIGNAL in Docker 20.10, so a build adds the instructions.
    const dockerfile = [`FROM ${name}`, ...instructions].join('\n')
    const script = `tar --create --numeric-owner "$@" | docker import - ${name}
      docker build --quiet --tag ${name} -`
    const tarArguments = await files(() => undefined)
    const command = ['bash', '-eo', 'pipefail', '-c', script, 'bash', ...tarArguments]
    const options = { input: dockerfile, timeoutMs: importMsMax }
    await Promise.all(hosts.map((host) => rack.sh(host, command, options)))
  }
}

/** The images that a guide has its reader build, from the Dockerfile in `examples/DIRECTORY`. */
export const builtImages = {
  'load-test:1': { directory: 'load-test', base: 'node:26-bookworm-slim' },
  'patroni:15': { directory: 'postgresql', base: 'debian:12' },
} as const satisfies Record<string, { directory: string; base: StandInName }>

/** Builds the image on each of the hosts, from the stand-in for its base. */
export async function buildExampleImage(
  rack: Rack,
  name: keyof typeof builtImages,
  hosts: readonly string[] = hostNames(rack),
): Promise<void> {
  const { directory, base } = builtImages[name]
  await loadStandIns(rack, [base], hosts)
  const context = path.join(examplesDirectory, directory)
  const command = ['docker', 'build', '--network', 'none', '--tag', name, context]
  await Promise.all(hosts.map((host) => rack.sh(host, command, { timeoutMs: importMsMax })))
}
