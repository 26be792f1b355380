import t from 'tap'
import { composeWeb, joinLines } from './helpers.ts'

t.test('a refusal of the unit file names the Compose key, and nothing of that file', (t) => {
  for (const [keys, expected] of [
    ['deploy: {placement: {constraints: ["node.labels.a == ${A:-}"]}}', /constraints: .*empty/],
    ['deploy: {placement: {constraints: [node.labels.a == b=c]}}', /constraints: /],
    ['deploy: {update_config: {delay: 2h}}', /update_config.delay: .*1 h/],
    ['deploy: {update_config: {parallelism: 9999999}}', /parallelism: /],
    ['networks: {default: {aliases: ["a b"]}}', /web.networks: /],
    ['cpus: 1, cpu_quota: 5000', /cpus contradicts .*cpu_quota/],
    ['logging: {driver: none, options: {a: b}}', /logging.options: /],
    ['ports: ["80:80", "80:81"]', /web.ports: /],
  ] as const) {
    const errors = joinLines(composeWeb(keys, { spread: true }).errors)
    t.match(errors, expected, keys)
    t.notMatch(errors, /[A-Z]\w+=|--\w|unit/, keys)
  }
  const network = 'networks: {default: {ipam: {config: [{subnet: 10.5.0.0/24, ip_range: wide}]}}}'
  t.match(composeWeb('', {}, network).errors, [/networks.default: ip_range wide: /])
  t.end()
})
