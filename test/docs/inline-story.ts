/**
 * Runs each distinct `jangada` command that appears as inline code in the documentation, on a cluster of four hosts.
 * Unlike a page's code blocks, these commands do not build on each other, so `steps` sets up what each one needs.
 */
import { type Command, readPage, userPages } from './pages.ts'
import { parseJangada } from './parse.ts'
import type { Story } from './story.ts'

/**
 * Matches the commands that need a machine in a special state: not joined, failed, booting or upgrading.
 * `situation-stories.ts` and `long-stories.ts` test them.
 */
const needsSpecialMachineState = new RegExp(
  '^dist/|^jangada-rack |wal\\.aside|^jangada (init|daemon|join|machine (leave|rm|accept-hardware|admit|power|reboot)|' +
    'cluster (recover|upgrade|snapshot restore)|boot image (build|import)|volume (forget|failover))\\b',
)

/** All distinct inline commands. Omits mere mentions, such as `jangada why` without a unit. */
export async function runnableInlineCommands(): Promise<Command[]> {
  const all = userPages.flatMap((name) => readPage(name).inlineCommands)
  const complete: Command[] = []
  for (const [text, [first]] of Map.groupBy(all, (command) => command.text)) {
    if (first !== undefined && (await parseJangada(text)).isComplete) complete.push(first)
  }
  return complete
}

const withComposeFile = { before: 'export COMPOSE_FILE=examples/compose/compose.yaml' }
const withRunningUnit = (unit: string) => ({
  before: `cp worker@.service ${unit.replace(/@.*/, '@')}.service; jangada start ./${unit}.service`,
})

const placeholders = {
  'FILE…': 'web.service',
  FILE: 'web.service',
  UNIT: 'web',
  MACHINE: 'n2',
  SUBNET: '10.77.0.0/24',
  'FIRST-LAST': '10.77.0.20-10.77.0.99',
  POLICY: 'sticky',
  REGISTRY: 'ghcr.io',
  SIZE: '2GiB',
  COMMAND: 'start',
  PAGE: 'units',
  NAME: 'alice',
  '10.9.0.12': '10.77.0.2',
}

export const inlineStory = (commands: readonly Command[]): Story => ({
  page: 'docs/README.md',
  commands: commands.filter(({ text }) => !needsSpecialMachineState.test(text)),
  prepare: `cp examples/web.service .; cp examples/hello@.service worker@.service; cp worker@.service web@.service
    jangada submit web@.service
    jangada machine label n1 disk=hdd; jangada machine label n2 disk=ssd; jangada start examples/*.service`,
  replace: placeholders,
  steps: {
    'jangada compose': withComposeFile,
    'jangada compose rollback': { before: 'jangada compose scale store=2' },
    'jangada compose rollback --to': {
      before: 'jangada compose scale store=2',
      replace: { ' N': ' 1' },
    },
    'jangada compose job': { replace: { SERVICE: 'web -- true' }, prints: /1 of 1 done|succeeded/ },
    'jangada service autoscale set shop/web': {
      before: `echo 'services: { web: { image: "busybox:jangada", command: sleep 1d, init: true,
        deploy: { resources: { reservations: { cpus: "0.1" } } } } }' >shop.yaml
        jangada compose -f shop.yaml -p shop up --spread`,
      after: 'jangada service autoscale rm shop/web; jangada compose -f shop.yaml -p shop down',
    },
    'jangada secret registry login': { answers: { 'User name': 'ada', Password: 'secret' } },
    'jangada cluster member promote': { before: 'jangada cluster quorum --voters 3' },
    'jangada cluster member demote n3': { retriesUntilSuccess: true },
    'jangada context use NAME': { replace: { NAME: 'local' } },
    'jangada cluster leader transfer': {
      before: 'jangada cluster member promote n2',
      retriesUntilSuccess: true,
    },
    'jangada alert receiver test': {
      before: `mkdir -p www/cgi-bin
        printf '%s\\n' '#!/bin/sh' 'printf "Content-Length: 0\\r\\n\\r\\n"' >www/cgi-bin/hook
        chmod +x www/cgi-bin/hook; busybox httpd -p 9093 -h www
        echo http://10.77.0.1:9093/cgi-bin/hook | jangada alert receiver add alice --type webhook`,
    },
    'jangada events -f': { interruptsAfterOutput: true },
    'jangada logs -f': { interruptsAfterOutput: true },
    'jangada logs --previous': {
      before: `jangada exec web -- kill 1`,
      retriesUntilSuccess: true,
    },
    'jangada logs postgres-1': withRunningUnit('postgres@1'),
    'jangada machine drain n2': {
      before: 'jangada destroy fast-disk db-a db-b; jangada compose down',
    },
  },
})
