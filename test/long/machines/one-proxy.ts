/** The real proxy and a web application on n1, which is the whole cluster. n2 is the client. */
import type { Rack } from '../../../rack/rack.ts'
import { until } from '../../../rack/until.ts'
import { waitOptions } from '../../scenarios/compose-fixture.ts'
import { deploy, firstShop, importProxyImage } from './https-site.ts'

export const oneProxy = { hosts: 2, clusterHosts: ['n1'] }
export const smallShop = { ...firstShop, replicas: 1 }

export async function startOneProxy(rack: Rack): Promise<void> {
  await importProxyImage(rack, oneProxy.clusterHosts)
  await rack.sh('n2', ['sh', '-c', `echo ${rack.host('n1').address} shop.test >>/etc/hosts`])
  await deploy(rack, 'shop', smallShop)
  await until(rack.clock, waitOptions('shop.test answers'), async () => {
    const { code } = await rack.exec('n2', ['curl', '-skf', '-m', '5', 'https://shop.test/'])
    return code === 0 || undefined
  })
}
