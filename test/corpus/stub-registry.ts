/**
 * `node stub-registry.ts PORT DIRECTORY` serves the same image under every name, as a registry and as an HTTP proxy. The
 * image ignores its command and runs until it is stopped. It exits at once if its command is `true` or `echo`, or if
 * /opt/bin or /target is mounted. The latter imitates images that only install a program there.
 */
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { createServer } from 'node:http'
import { gzipSync } from 'node:zlib'
import { buildBusyboxImage } from '../../rack/lifecycle/images.ts'

const [port = '', directory = ''] = process.argv.slice(2)
const program = `case "$1" in *true | *echo) exit ;; esac; [ -d /opt/bin -o -d /target ] && exit
trap 'exit 0' TERM INT; sleep 100000 & wait`

const digestOf = (bytes: Buffer): string => `sha256:${hash('sha256', bytes)}`
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value))
const describe = (type: string, bytes: Buffer): object => ({
  mediaType: `application/vnd.docker.${type}`,
  size: bytes.length,
  digest: digestOf(bytes),
})

const tar = execFileSync('tar', ['-xOf', await buildBusyboxImage(directory), './layer.tar'], {
  maxBuffer: Infinity,
})
const layer = gzipSync(tar)
const config = json({
  architecture: process.arch === 'x64' ? 'amd64' : process.arch,
  os: 'linux',
  config: { Entrypoint: ['/bin/sh', '-c', program, 'stub'], Env: ['PATH=/bin'] },
  rootfs: { type: 'layers', diff_ids: [digestOf(tar)] },
})
const manifestType = 'application/vnd.docker.distribution.manifest.v2+json'
const manifest = json({
  schemaVersion: 2,
  mediaType: manifestType,
  config: describe('container.image.v1+json', config),
  layers: [describe('image.rootfs.diff.tar.gzip', layer)],
})

createServer(({ url = '' }, response) => {
  const body = [layer, config].find((blob) => url.endsWith(digestOf(blob))) ?? manifest
  response.writeHead(200, {
    'content-type': manifestType,
    'content-length': body.length,
    'docker-content-digest': digestOf(body),
    'docker-distribution-api-version': 'registry/2.0',
  })
  response.end(body)
}).listen(Number(port), '127.0.0.1')
