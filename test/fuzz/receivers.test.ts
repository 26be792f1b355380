/** A small part of `npm run test:long -- damaged-input`. */
import t from 'tap'
import { sendDamagedInput } from './damaged-input.ts'
import { receivers } from './receivers.ts'

const count = 2000

for (const receiver of receivers) {
  t.test(`${count} damaged inputs cause no error: ${receiver.name}`, async (t) => {
    const { counts } = await sendDamagedInput(receiver, count, 1)
    t.comment(JSON.stringify(counts))
    t.ok(Object.keys(counts).length > 1, 'some damaged inputs are still valid')
  })
}
