/** A new kind of record must say whether a restore brings it back. */
import t from 'tap'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import { restoredKinds } from '../../../src/core/records/restored-kinds.ts'

const { both, backup, snapshot, neither } = restoredKinds

void t.test('every kind of record is in exactly one list', async (t) => {
  const listed: readonly unknown[] = Object.values(restoredKinds).flat()
  const wrong = Object.entries<unknown>(keyspace).filter(
    ([, each]) =>
      Object.hasOwn(Object(each), 'prefix') && listed.filter((kind) => kind === each).length !== 1,
  )
  t.same(
    wrong.map(([name]) => name),
    [],
  )
})

void t.test(
  'the restore of a snapshot, which deletes whole folders of keys, keeps its kinds',
  async (t) => {
    const folderOf = ({ prefix }: { readonly prefix: string }) => prefix.split('/')[2]
    const deleted = new Set([...backup, ...neither].map(folderOf))
    t.same(new Set([...both, ...snapshot].map(folderOf)).intersection(deleted), new Set())
  },
)

void t.test(
  "a backup has neither the CA's key nor the passwords of BMCs and targets",
  async (t) => {
    const saved: readonly unknown[] = [...both, ...backup]
    for (const kind of [
      keyspace.sealedKeys,
      keyspace.bmcs,
      keyspace.backupTargets,
      keyspace.backupTasks,
    ])
      t.notOk(saved.includes(kind), kind.prefix)
  },
)
