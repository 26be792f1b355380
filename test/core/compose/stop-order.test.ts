import t from 'tap'
import { stopOrder } from '../../../src/core/compose/stop-order.ts'
import { compose } from './helpers.ts'

function servicesOf(text: string) {
  const { plan, unitFile } = compose(`services: {${text}}`)
  return plan.services.map(({ name }) => ({ name, file: unitFile(name) }))
}

const namesInOrder = (services: Parameters<typeof stopOrder>[1]): string[] =>
  stopOrder('shop', services).map((stage) => stage.map(({ name }) => name).join(' '))

t.test('a service stops after all services that depend on it', async (t) => {
  const services = servicesOf(`
    db: {image: a, deploy: {mode: global}},
    api: {image: a, links: [db]},
    web: {image: a, depends_on: [db], network_mode: "service:api"},
    cron: {image: a}`)
  t.same(namesInOrder(services), ['web cron', 'api', 'db'])
})

t.test(
  'while a service has canaries, the dependencies of both its versions determine the stop order',
  async (t) => {
    const [db, old] = servicesOf('db: {image: a}, web: {image: a, depends_on: [db]}')
    const [web] = servicesOf('web: {image: b}')
    t.same(namesInOrder([db!, { ...web!, canary: { otherFile: old!.file } }]), ['web', 'db'])
  },
)

t.test(
  'if separate updates have made two services depend on each other, they stop together',
  async (t) => {
    const [, a] = servicesOf('b: {image: a}, a: {image: a, depends_on: [b]}')
    const [, b] = servicesOf('a: {image: a}, b: {image: a, depends_on: [a]}')
    t.same(namesInOrder([a!, b!]), ['a b'])
  },
)
