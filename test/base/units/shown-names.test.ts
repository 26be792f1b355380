import t from 'tap'
import { blobImageName } from '../../../src/base/units/blobs.ts'
import { shownText } from '../../../src/base/units/shown-names.ts'

const shown = (text: string): string => shownText(text, (unit) => unit.startsWith('shop-db@'))

t.test('a project has the words of Compose', async (t) => {
  for (const [text, expected] of [
    ['shop-db@.service has paused at shop-db@1.service.', 'shop-db has paused at shop-db-1.'],
    ['shop-db@1.service: 3 ExcludeMachineID', 'shop-db-1: 3 placement.constraints'],
    ['a@1.service: MachineID, shop-db@1.service', 'a@1.service: MachineID, shop-db-1'],
    ['run "jangada why shop-db@1.service"', 'run "jangada why shop-db-1"'],
    ['shop-db@1.service:7: refused', 'shop-db-1:7: refused'],
    ['Left out: shop-db@.service:/data', 'Left out: shop-db:/data'],
    [`pulling ${blobImageName('shop-db', 'amd64', 'a'.repeat(64))}: 5 %`, 'pulling shop-db: 5 %'],
  ] as const)
    t.equal(shown(text), expected)
})

t.test('what only works with the name of a unit keeps it', async (t) => {
  for (const text of [
    'jangada secret allow key shop-db@1.service',
    'jangada destroy shop-db@1.service',
    'jangada stop shop-db@1.service',
    'the volume shop-db@1.service:paths',
    'PUT /v1/units/shop-db@1.service',
  ])
    t.equal(shown(text), text)
})
