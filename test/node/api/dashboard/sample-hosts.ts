/** Gives the sample cluster routes: one that is up, a redirect, and two that are down. */
import type { Test } from 'tap'
import { proxyNetwork, proxyService } from '../../../../src/base/network/proxy.ts'
import { hosts, networkMembers } from '../../../../src/core/records/keyspace.ts'
import type { Node } from '../fixture.ts'
import { idOf } from './sample-cluster.ts'

function endpoint(service: string, more = {}) {
  const record = {
    kind: 'endpoint',
    v: 1,
    address: '10.192.0.2',
    containerId: 'a'.repeat(12),
    unit: service.replace('@', '@1'),
    service,
    machine: idOf(1),
    isReady: true,
    network: proxyNetwork,
  } as const
  return networkMembers.put({ ...record, names: [], ...more }, proxyNetwork, service, 'a')
}

/** They go with the test, because the shop's own proxy cannot be deployed beside them. */
export function addHosts(t: Test, { store }: Node): void {
  const service = 'shop-web@.service'
  const host = 'shop.example.com'
  const routes = [
    { service },
    { service, path: '/old', redirect: `https://${host}` },
    { service, path: '/admin', forwardAuth: 'https://auth.example.com/check' },
  ]
  t.teardown(() => {
    for (const name of [host, 'mail.example.com'])
      store.put({ kind: 'delete', key: hosts.key(name) })
  })
  store.put(
    hosts.put({ v: 1, host, service, project: 'shop', routes }, host),
    hosts.put({ v: 1, host: 'mail.example.com', service: 'mail.service' }, 'mail.example.com'),
    endpoint(proxyService),
    endpoint(service, {
      project: 'shop',
      hosts: [
        { host, port: 80 },
        { host, path: '/admin', port: 80 },
      ],
    }),
  )
}
