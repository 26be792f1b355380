/** Fetches text over plain HTTP from a boot node, which is a node that boots other machines over the network. */
import { get } from 'node:http'
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { readBody } from './pinned-https.ts'

const timeoutMs = 10_000
/** The size limit of a text, far above that of any boot script. */
const textBytesMax = 65_536

/** Resolves with the text, whatever the status is. Rejects with a connection error, or with JGD_TOO_LARGE. */
export function fetchText(url: URL): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { agent: false, signal: AbortSignal.timeout(timeoutMs) }
    const request = get(url, options, (response) => {
      readBody(response, textBytesMax).then((body) => resolve(fromUtf8(body)), reject)
    })
    request.on('error', reject)
  })
}
