import t from 'tap'
import { readOnlyFilesystemCondition } from '../../../src/core/conditions/readonly-filesystem.ts'

t.test("a disk that rejects writes is reported with the system's error", async (t) => {
  const path = '/var/lib/docker'
  const first = readOnlyFilesystemCondition(
    undefined,
    { disk: 'engine', path, reason: 'EROFS' },
    'n1',
  )
  t.match(first, {
    reason: 'MountedReadOnly',
    message: /\/var\/lib\/docker on n1 cannot be written \(EROFS\)/,
    remedy: /dmesg/,
  })
  t.equal(
    readOnlyFilesystemCondition(first, { disk: 'engine', path, reason: 'EIO' }, 'n1'),
    first,
    'a different error code does not replace the active condition',
  )
  t.equal(
    readOnlyFilesystemCondition(undefined, { disk: 'engine', path, reason: 'EIO' }, 'n1')?.reason,
    'WritesFail',
  )
  t.equal(readOnlyFilesystemCondition(first, undefined, 'n1'), undefined)
})
