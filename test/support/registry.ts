/**
 * A small image registry for real engines: `node registry.ts PORT [VERSION]`, started on a machine of a test cluster.
 * Engines use plain HTTP for a registry at 127.0.0.1.
 *
 * It serves a busybox image under any name. The prefix of the name sets how the layers are sent: `whole/…`
 * sends complete layers; `stalled/…` stops in the middle of each layer and keeps the connection open. Images
 * named `based/…` share their first layer.
 *
 * Registries with the same VERSION serve the same images. Each image has its version in the file `/version`.
 */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createServer, type ServerResponse } from 'node:http'
import { gzipSync } from 'node:zlib'
import { pack } from 'tar-stream'

const manifestType = 'application/vnd.docker.distribution.manifest.v2+json'
/** Exceeds an engine's three download slots, so one pull of a stalled image occupies all of them. */
const stalledLayerCount = 4

const [port, version = '1'] = process.argv.slice(2)

interface Blob {
  readonly bytes: Buffer
  readonly stalls: boolean
}

const blobs = new Map<string, Blob>()
const manifests = new Map<string, Promise<Buffer>>()

const digestOf = (bytes: Uint8Array): string =>
  `sha256:${createHash('sha256').update(bytes).digest('hex')}`

function store(bytes: Buffer, stalls: boolean): { readonly size: number; readonly digest: string } {
  const digest = digestOf(bytes)
  blobs.set(digest, { bytes, stalls })
  return { size: bytes.length, digest }
}

async function tarOf(files: Readonly<Record<string, Uint8Array>>): Promise<Buffer> {
  const archive = pack()
  for (const [name, bytes] of Object.entries(files)) {
    archive.entry({ name, mode: 0o755, mtime: new Date(0) }, Buffer.from(bytes))
  }
  archive.finalize()
  const parts: Uint8Array[] = []
  for await (const part of archive) parts.push(part as Uint8Array)
  return Buffer.concat(parts)
}

async function makeImage(name: string): Promise<Buffer> {
  const stalls = name.startsWith('stalled/')
  const busybox = readFileSync('/bin/busybox')
  // Each image has its own layers, because an engine does not pull a layer that it already has.
  const markers = Array.from({ length: stalls ? stalledLayerCount : 1 }, (_, at) => `${name} ${at}`)
  const tars = await Promise.all(
    [...(name.startsWith('based/') ? ['base'] : []), ...markers].map((marker) =>
      tarOf({
        marker: Buffer.from(marker),
        version: Buffer.from(version),
        'bin/busybox': busybox,
        'bin/sh': busybox,
        'bin/sleep': busybox,
      }),
    ),
  )
  const layers = tars.map((tar) => store(gzipSync(tar, { level: 1 }), stalls))
  const config = {
    architecture: 'amd64',
    os: 'linux',
    config: { Cmd: ['sleep', '1000'], Env: ['PATH=/bin'] },
    rootfs: { type: 'layers', diff_ids: tars.map(digestOf) },
  }
  const layerType = 'application/vnd.docker.image.rootfs.diff.tar.gzip'
  const manifest = {
    schemaVersion: 2,
    mediaType: manifestType,
    config: {
      mediaType: 'application/vnd.docker.container.image.v1+json',
      ...store(Buffer.from(JSON.stringify(config)), false),
    },
    layers: layers.map((layer) => ({ mediaType: layerType, ...layer })),
  }
  const bytes = Buffer.from(JSON.stringify(manifest))
  store(bytes, false)
  return bytes
}

function sendBlob(response: ServerResponse, { bytes, stalls }: Blob): void {
  response.writeHead(200, { 'content-length': bytes.length })
  if (stalls) response.write(bytes.subarray(0, bytes.length / 2))
  else response.end(bytes)
}

const server = createServer((request, response) => {
  const respond = async (): Promise<void> => {
    const [, name = '', kind, reference = ''] =
      /^\/v2\/(.+)\/(manifests|blobs)\/([^/]+)$/.exec(request.url ?? '') ?? []
    if (kind === undefined) {
      response.end('{}')
      return
    }
    if (kind === 'manifests' && !blobs.has(reference)) {
      const pending = manifests.get(name) ?? makeImage(name)
      manifests.set(name, pending)
      const manifest = await pending
      response.writeHead(200, {
        'content-type': manifestType,
        'content-length': manifest.length,
        'docker-content-digest': digestOf(manifest),
      })
      response.end(request.method === 'HEAD' ? undefined : manifest)
      return
    }
    const blob = blobs.get(reference)
    if (blob === undefined) response.writeHead(404).end('{}')
    else {
      if (kind === 'manifests') response.setHeader('content-type', manifestType)
      sendBlob(response, blob)
    }
  }
  respond().catch((error: unknown) => {
    process.stderr.write(`${String(error)}\n`)
    response.destroy()
  })
})

server.listen(Number(port), '127.0.0.1')
