/** A rack on which `examples/shop` runs unchanged. */
import type { Test } from 'tap'
import type { Rack } from '../../../rack/rack.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { loadStandIns, prepareStandIns } from '../stand-ins/table.ts'
import { clusterHosts, importProxyImage, pointNames, usePebble } from './https-site.ts'

/**
 * n1 to n3 form the cluster, with the images of the database and the proxy. Send `compose up` to n1: only that host has
 * the base image for the build. n4 is the client and the CA, and finds shop.example.com at 10.77.0.50, which the
 * caller adds as a floating address.
 */
export async function startShopRack(t: Test): Promise<Rack> {
  await prepareStandIns(['postgres:17', 'node:26-alpine'], (what) => t.comment(what))
  const rack = await startRack(t, { hosts: 4, cluster: { clusterHosts } })
  await loadStandIns(rack, ['postgres:17'], clusterHosts)
  await loadStandIns(rack, ['node:26-alpine'], ['n1'])
  await importProxyImage(rack)
  await pointNames(rack, 'shop.example.com')
  await usePebble(rack)
  return rack
}

/** n1 alone is the cluster, at the floating address 10.77.0.50, without a CA. n2 can build the shop's image too. */
export async function startSmallShopRack(t: Test): Promise<Rack> {
  await prepareStandIns(['postgres:17', 'node:26-alpine'], (what) => t.comment(what))
  const rack = await startRack(t, { hosts: 2, cluster: { clusterHosts: ['n1'] } })
  await loadStandIns(rack, ['postgres:17'], ['n1'])
  await loadStandIns(rack, ['node:26-alpine'])
  await importProxyImage(rack, ['n1'])
  await rack.sh('n1', ['jangada', 'address', 'add', '10.77.0.50'])
  return rack
}
