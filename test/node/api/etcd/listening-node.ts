/** Serves etcd's APIs on a free port in this process, backed by the store of `makeNode`. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import { Etcd3, type IOptions } from 'etcd3'
import type { Test } from 'tap'
import { toBase64, utf8 } from '../../../../src/base/encoding/bytes.ts'
import { commonDnsName } from '../../../../src/core/trust/certificate.ts'
import { createEtcdApi } from '../../../../src/node/api/etcd/etcd.ts'
import type { EtcdApi, EtcdClient, EtcdMode } from '../../../../src/node/api/etcd/exchange.ts'
import { EtcdListener } from '../../../../src/platform/etcd/listener.ts'
import { type TestResponse, ids, makeNode, type Node, silentLog } from '../fixture.ts'

export interface ListeningNode extends Node {
  readonly etcd: EtcdApi
  readonly url: string
  readonly port: number
  /** Connects the `etcd3` client from npm, which uses gRPC. It is closed when the test ends. */
  readonly connect: (options?: Partial<IOptions>) => Etcd3
}

export async function listeningNode(t: Test, mode: EtcdMode = 'local'): Promise<ListeningNode> {
  const node = await makeNode()
  const etcd = createEtcdApi(node.context)
  const listener = await EtcdListener.open({
    api: etcd,
    mode,
    port: 0,
    machineId: ids.n1,
    identity: node.init.files,
    isMachineAddress: () => false,
    log: silentLog,
  })
  t.teardown(() => listener.close())
  const { port } = listener
  const url = `${mode === 'tls' ? 'https' : 'http'}://127.0.0.1:${port}`
  const rootCertificate = Buffer.from(node.init.files.caCertificatePem)
  // TLS does not allow an address as the server's name.
  const grpcOptions = { 'grpc.ssl_target_name_override': commonDnsName }
  const tls = mode === 'tls' ? { credentials: { rootCertificate }, grpcOptions } : {}
  const connectClient: ListeningNode['connect'] = (options) => {
    const client = new Etcd3({ hosts: url, ...tls, ...options })
    t.teardown(() => client.close())
    return client
  }
  return { ...node, etcd, url, port, connect: connectClient }
}

export const base64 = (text: string): string => toBase64(utf8(text))

export const localClient: EtcdClient = {
  mode: 'local',
  machineId: ids.n1,
  address: '127.0.0.1',
  url: 'http://127.0.0.1:2379',
}

/** Calls a unary method of the gateway, without a socket. */
export async function post(
  etcd: EtcdApi,
  path: string,
  request: unknown,
  client = localClient,
): Promise<TestResponse['value']> {
  const body = utf8(JSON.stringify(request))
  const { signal } = new AbortController()
  const sent = { method: 'POST', path: `/v3/${path}`, query: '', contentType: '', body }
  return JSON.parse((await etcd.http({ ...sent, client, signal })).body as string)
}

/** Sends these bytes as a gRPC call, and resolves with the status and the message of its response. */
export async function rawCall(url: string, path: string, bytes: Uint8Array): Promise<string> {
  const session = connect(url)
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' }
  const stream = session.request(headers).on('error', () => undefined)
  let status = ''
  for (const event of ['response', 'trailers']) {
    stream.on(event, (fields) => (status = `${fields['grpc-status']} ${fields['grpc-message']}`))
  }
  await once(stream.end(bytes).resume(), 'end')
  session.destroy()
  return status
}
