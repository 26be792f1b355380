import t from 'tap'
import { nearestWord } from '../../../src/base/text/nearest.ts'

const keys = ['Description', 'Restart', 'RestartSec', 'After', 'MachineOf']

t.test('the nearest word is suggested for a typing error, but not for a different word', (t) => {
  t.equal(nearestWord('Descripton', keys), 'Description')
  t.equal(nearestWord('Restrt', keys), 'Restart')
  t.equal(nearestWord('restartsec', keys), 'RestartSec')
  t.equal(nearestWord('MachienOf', keys), 'MachineOf')
  t.equal(nearestWord('Imgae', ['Image', 'Notify']), 'Image', 'two swapped letters are one typo')
  t.equal(nearestWord('Type', keys), undefined)
  t.equal(nearestWord('', keys), undefined)
  t.equal(nearestWord('Of', keys), undefined, 'a very short word gets no suggestion')
  t.end()
})
