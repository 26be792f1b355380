import t from 'tap'
import { enablesLiveRestore } from '../../../src/platform/engine/settings.ts'

t.test('live-restore counts only if a setting of dockerd turns it on', async (t) => {
  const isEnabled = (daemonJson: string, ...words: string[]): boolean =>
    enablesLiveRestore({ daemonJson, daemonArguments: ['dockerd', ...words] })
  t.ok(isEnabled('{"live-restore": true}'))
  t.ok(isEnabled('', '--live-restore'))
  t.notOk(isEnabled(''))
  t.notOk(isEnabled('{"live-restore": false, "debug": true}'))
  t.notOk(isEnabled('', '--live-restore=false'))
})
