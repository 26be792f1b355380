/** `jangada doctor`: checks all machines through a node, or this machine alone. */
import { isJangadaError, type JangadaError } from '../../../base/errors.ts'
import type { ChecksResponse } from '../../../node/api/cluster/checks.ts'
import { stateDirectoryOption } from '../cluster/machine-options.ts'
import { absolutePathOf, defineCommand, type GlobalArguments } from '../command.ts'
import { chooseNode } from '../connection.ts'
import { localContext } from '../contexts/saved-contexts.ts'
import { openNode } from '../node-client.ts'
import { text } from '../options.ts'
import { printResult } from '../output.ts'
import { collectBundle } from './bundle.ts'
import { findingLines, hasError } from './findings.ts'
import { countText } from '../format.ts'

type Arguments = GlobalArguments & { readonly 'state-dir'?: string | undefined }

export const doctor = defineCommand({
  command: 'doctor',
  describe: 'Check the machines and the cluster, and say how to fix each problem',
  builder: (yargs) =>
    yargs
      .options({
        bundle: text('Also save what a bug report needs in this new file, without secrets'),
        'state-dir': stateDirectoryOption,
      })
      .example([
        ['$0 doctor', ''],
        ['$0 doctor --bundle report.json', ''],
      ])
      .epilogue(
        'Changes nothing. If no node answers on this machine, checks this machine alone. The exit code is 1 if ' +
          'there is an error, and 0 if there are only warnings.',
      ),
  handler: async (args) => {
    const { environment, json, setExitCode } = args
    const bundlePath = absolutePathOf(args, 'bundle')
    const isLocal = (await chooseNode(args)).context === localContext.name
    const response = await openNode(args)
      .runChecks()
      .catch((error: unknown) => {
        if (!isLocal || !isJangadaError(error) || environment.signal.aborted) throw error
        const isRefused = error.code === 'JGD_FORBIDDEN' || error.code === 'JGD_USAGE'
        if (isRefused) throw error
        return checkAlone(args, error)
      })
    printResult(args, response, [...findingLines(response.findings), summaryOf(response)])
    if (hasError(response.findings)) setExitCode(1)
    if (bundlePath === undefined) return
    const bundle = await collectBundle(args, response, isLocal)
    await environment.createFile(bundlePath, `${JSON.stringify(bundle, null, 1)}\n`)
    if (!json) environment.printLines([`saved ${bundlePath}; read it before you pass it on`])
  },
})

/** `reason`: why the node of this machine has not checked the cluster. */
async function checkAlone(args: Arguments, reason: JangadaError): Promise<ChecksResponse> {
  const { stateDirectory, dockerSocket, ports } = args.environment.defaults
  const isNodeRunning = await openNode(args)
    .getNode()
    .then(
      () => true,
      () => false,
    )
  const { isInCluster, findings } = await args.environment.checkMachine({
    stateDirectory: absolutePathOf(args, 'state-dir') ?? stateDirectory,
    dockerSocket,
    freePorts: isNodeRunning ? [] : (Object.values(ports) as number[]),
  })
  // A new machine has no node yet, and a restricted worker needs a token.
  const isNormal = !isInCluster || reason.code === 'JGD_UNAUTHENTICATED'
  const notChecked = {
    check: 'ClusterNotChecked',
    severity: isNormal ? 'warning' : 'error',
    problem: `the cluster was not checked: ${reason.message}`,
    next: reason.hint ?? 'journalctl -u jangada',
    machines: [],
  } as const
  return { findings: [...findings, notChecked], checked: [] }
}

function summaryOf({ findings, checked }: ChecksResponse): string {
  const errors = findings.filter(({ severity }) => severity === 'error').length
  const isAlone =
    findings.some(({ check }) => check === 'ClusterNotChecked') && checked.length === 0
  const subject = isAlone ? 'this machine' : countText(checked.length, 'machine')
  return `checked ${subject}: ${countText(errors, 'error')}, ${countText(findings.length - errors, 'warning')}`
}
