import {
  machineConfig,
  machineOptions,
  newClusterHints,
  newClusterLines,
} from '../cluster/machine-options.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { openNode } from '../node-client.ts'
import { word } from '../options.ts'
import { printJson, printResult } from '../output.ts'
import { snapshotLines, stateLines } from './state-text.ts'

const filePositional = word('Path of the snapshot')

const omissions = [
  'A cluster restored from it has no data of volumes, secrets, certificates, uploaded files, built images, tokens',
  'or receivers of alerts. "jangada backup add" saves all of that.',
]

const save = defineCommand({
  command: 'save <file>',
  describe: 'Save the state of the cluster to a file',
  builder: (yargs) =>
    yargs
      .positional('file', filePositional)
      .options({ replace: { type: 'boolean', describe: 'Overwrite an existing file' } })
      .example('$0 cluster snapshot save monday.snapshot', '')
      .epilogue(
        'The cluster keeps working meanwhile. The snapshot has every write that was acknowledged before the ' +
          'command started. The file appears only after it is verified. It contains secrets: protect the file.',
      ),
  handler: async (args) => {
    const { environment, file, replace = false } = args
    const chunks = await openNode(args).getSnapshot()
    const offline = await environment.offline()
    const report = await offline.save(file, chunks, { replace })
    printResult(args, report, [...snapshotLines(report), ...omissions])
  },
})

const verify = defineCommand({
  command: 'verify <file>',
  describe: 'Check a snapshot and show what it contains',
  builder: (yargs) =>
    yargs
      .positional('file', filePositional)
      .example('$0 cluster snapshot verify monday.snapshot', '')
      .epilogue(
        'Checks every checksum and every record. No node is needed. The exit code is 1 if the snapshot is ' +
          'damaged.',
      ),
  handler: async (args) => {
    const offline = await args.environment.offline()
    const report = await offline.verify(args.file)
    printResult(args, report, snapshotLines(report))
  },
})

const restore = defineCommand({
  command: 'restore <file>',
  describe: 'Create a new cluster from a snapshot',
  builder: (yargs) =>
    yargs
      .positional('file', filePositional)
      .options(machineOptions)
      .example('$0 cluster snapshot restore monday.snapshot --name n1', '')
      .epilogue(
        'This machine becomes the first member of the new cluster. Units, keys, DHCP bindings, events and ' +
          'settings are restored; machines, placements and tokens are not, so the machines must join again. ' +
          'Stop the machines of the old cluster first, or both clusters run the same units.',
      ),
  handler: async (args) => {
    const { environment, file, json } = args
    const offline = await environment.offline()
    const cluster = await offline.restore(file, machineConfig(args))
    if (json) {
      printJson(environment, cluster)
      return
    }
    const leftOut = Object.entries(cluster.notRestored).map(([name, count]) => `${count} ${name}`)
    const lines = [
      `cluster ${cluster.clusterId}, restored from`,
      ...stateLines(cluster.from),
      `not restored: ${leftOut.join(', ')}`,
      ...newClusterLines(cluster.machineId, cluster.adminToken),
      ...newClusterHints,
    ]
    environment.printLines(lines)
  },
})

export const snapshot = defineGroup(
  'snapshot',
  'Save, check and restore the state of the cluster',
  [save, verify, restore],
)
