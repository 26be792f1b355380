import type { CaResponse } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup, type GlobalArguments } from '../command.ts'
import { interruptedCode } from '../environment.ts'
import { agoText, countText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { printJson } from '../output.ts'

const pollMs = 500
/** The maximum number of machine names in one line. */
const namesMax = 10

const show = defineCommand({
  command: 'show',
  describe: 'Print the certificate of the CA, and the progress of its rotation',
  builder: (yargs) =>
    yargs
      .example('$0 cluster ca show > ca.pem', 'for curl --cacert and browsers')
      .epilogue(
        'Programs that read the output as a PEM file ignore the lines above the certificate.',
      ),
  handler: async (args) => {
    const { environment, json } = args
    const response = await openNode(args).getCa()
    if (json) {
      printJson(environment, response)
      return
    }
    const { keyHash, createdMs, earlierKeyHashes, certificatePem } = response
    environment.printLines([
      `Key hash: ${keyHash}`,
      `Created: ${agoText(createdMs, environment.wallMs())}`,
      `Earlier CAs that clients may still use: ${earlierKeyHashes.length}`,
      ...(earlierKeyHashes.length > 0
        ? [progressText(response), ...offlineMachineLines(response)]
        : []),
      ...certificatePem.trimEnd().split('\n'),
    ])
  },
})

const rotate = defineCommand({
  command: 'rotate',
  describe: 'Replace the CA, without downtime',
  builder: (yargs) =>
    yargs
      .options({
        force: {
          type: 'boolean',
          describe:
            'Start a new rotation even if some machines still lack a certificate from the current CA',
        },
      })
      .epilogue(
        'No unit stops and no connection closes. Tokens and ca.pem files from the last ' +
          'four CAs remain valid. You can rerun an interrupted command: it resumes waiting, ' +
          'and starts a new rotation only if the previous one is complete. If a machine was ' +
          'stolen, remove it first: jangada machine rm MACHINE --force.',
      ),
  handler: async (args) => {
    const { environment, force = false, json, setExitCode } = args
    const node = openNode(args)
    const rotated = await node.rotateCa({ force })
    if (!json) {
      environment.printLines(
        rotated.isNewRotation
          ? `The cluster has a new CA, with the key hash ${rotated.keyHash}\n`
          : 'The previous rotation is still in progress, so no new one was started\n',
      )
    }
    const response = await waitForCertificates(args, node, rotated)
    if (json) printJson(environment, { ...response, isNewRotation: rotated.isNewRotation })
    if (response.isRotating) {
      environment.stderr(['interrupted; the rotation goes on', 'next: jangada cluster ca show'])
      setExitCode(interruptedCode)
      return
    }
    if (json) return
    environment.printLines([
      ...offlineMachineLines(response),
      'next: if a machine was stolen, replace the tokens issued under earlier CAs: jangada token ls',
    ])
  },
})

/** Resolves when all running machines have new certificates, or when the user interrupts the command. */
async function waitForCertificates(
  { environment, json }: GlobalArguments,
  node: NodeClient,
  first: CaResponse,
): Promise<CaResponse> {
  let response = first
  for (let lastProgress = ''; ;) {
    const progress = progressText(response)
    if (!json && progress !== lastProgress) environment.printLines(`${progress}\n`)
    lastProgress = progress
    if (!response.isRotating || environment.signal.aborted) return response
    await environment.sleep(pollMs)
    if (environment.signal.aborted) return response
    response = await node.getCa()
  }
}

function progressText({ machines }: CaResponse): string {
  const done = machines.filter(({ hasNewCertificate }) => hasNewCertificate).length
  return `${done} of ${countText(machines.length, 'machine')} have new certificates`
}

function offlineMachineLines({ machines }: CaResponse): string[] {
  const silent = machines.filter(({ isReady, hasNewCertificate }) => !isReady && !hasNewCertificate)
  if (silent.length === 0) return []
  const names = silent.slice(0, namesMax).map(({ name }) => name)
  const more = silent.length > namesMax ? ` and ${silent.length - namesMax} more` : ''
  return [
    `not in contact: ${names.join(', ')}${more}; they get new certificates when they are back`,
  ]
}

export const ca = defineGroup('ca', 'Show and rotate the CA of the cluster', [show, rotate])
