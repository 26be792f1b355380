import t from 'tap'
import { predictRestore } from '../../../src/core/backups/restore-loss.ts'
import type { BackupTarget } from '../../../src/core/records/schemas/backup.ts'
import type { VolumeRecord } from '../../../src/core/records/schemas/unit.ts'

const volume = (name: string): VolumeRecord => ({
  v: 1,
  machine: 'a',
  name,
  driver: 'local',
  unit: 'db.service',
  sinceMs: 0,
})
const data = { volumes: ['db', 'files', 'cache'].map(volume), users: [] }

const target = (
  startedMs: number,
  volumes: string[],
  more: Partial<BackupTarget> = {},
): BackupTarget =>
  ({
    settings: { volumes: ['*'], excluded: ['cache'] },
    success: { startedMs, endedMs: startedMs + 50, revision: 1, volumes },
    ...more,
  }) as BackupTarget

t.test(
  'a restore loses what was written since the backup began, and what the backup lacks',
  async (t) => {
    t.equal(predictRestore([], data, 1000), undefined)
    t.same(
      predictRestore(
        [target(400, ['db'], { verification: { dueMs: 0, succeededMs: 900 } })],
        data,
        1000,
      ),
      {
        startedMs: 400,
        volumes: ['db'],
        lossMs: 600,
        lacks: ['files'],
        excluded: ['cache'],
        leftOut: [{ name: 'cache', reason: 'excluded' }],
        verifiedAgoMs: 100,
        hasFailedVerification: false,
        isBehind: false,
        isOnSite: false,
      },
    )
  },
)

t.test(
  'an older backup counts if the newer one is on the site, damaged or incomplete',
  async (t) => {
    const all = ['db', 'files']
    const lossWith = (newer: BackupTarget) =>
      predictRestore([newer, target(100, all)], data, 1000)?.lossMs
    const failure = { code: 'JGD_INTERNAL', message: 'damaged' }
    t.equal(lossWith(target(800, all)), 200)
    t.equal(lossWith(target(800, all, { machine: 'a' })), 900)
    t.equal(lossWith(target(800, all, { verification: { dueMs: 0, failure } })), 900)
    t.equal(lossWith(target(800, ['db'])), 900)
    t.equal(lossWith(target(800, all, { failure })), 900, 'its repository may be gone')
    t.equal(lossWith(target(800, all, { dueMs: -7_200_000 })), 900)
  },
)
