import t from 'tap'
import { faultDetails } from '../../../src/platform/docker/errors.ts'

t.test("a mount that fails on a full disk is the machine's fault", async (t) => {
  const prefix = "error while creating mount source path '/srv/a': mkdir /srv/a"
  t.same(faultDetails(`${prefix}: no space left on device`), { fault: 'machine' })
  t.same(faultDetails(`${prefix}: input/output error`), { fault: 'machine' })
  t.equal(faultDetails(`${prefix}: read-only file system`), undefined)
})
