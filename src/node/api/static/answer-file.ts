/** Answers a request for a file that is embedded in the binary. */
import type { StaticFile } from '../../../ports/files/static-files.ts'
import type { ApiReply, ApiRequest } from '../route.ts'

/**
 * Returns the body for the route's handler: compressed if the client accepts gzip, and none (304) if the client has this
 * version. Browsers must revalidate each time, because an upgrade changes the files but not their URLs.
 */
export async function answerFile(
  file: StaticFile,
  { headers }: Pick<ApiRequest, 'headers'>,
  reply: ApiReply,
): Promise<Uint8Array | undefined> {
  // The ETag is weak, because the plain and the gzip encoding share it (RFC 9110, section 8.8.1).
  const tag = `"${file.digest}"`
  reply.headers({
    etag: `W/${tag}`,
    'cache-control': 'no-cache',
    vary: 'accept-encoding',
    'x-content-type-options': 'nosniff',
  })
  if (String(headers['if-none-match']).includes(tag)) {
    reply.code(304)
    return undefined
  }
  reply.type(file.type)
  if (!acceptsGzip(String(headers['accept-encoding']))) return file.plain()
  reply.headers({ 'content-encoding': 'gzip' })
  return file.gzipped()
}

/** A weight of 0 refuses an encoding (RFC 9110, section 12.5.3). */
const acceptsGzip = (header: string): boolean =>
  header.split(',').some((item) => {
    const [name, weight = 'q=1'] = item.toLowerCase().replaceAll(' ', '').split(';')
    return name === 'gzip' && Number(weight.slice('q='.length)) > 0
  })
