/**
 * A damaged Raft log is set aside: its directory `wal` is renamed to `wal.aside-TIME`. Only the two newest such
 * directories are kept.
 */
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { setLogAside } from '../../../../src/node/replica/log/directory.ts'
import type { Disk } from '../../../../src/ports/files/disk.ts'
import { logTo } from '../../../sim/ports/logs-and-metrics.ts'
import { newDisk } from '../../wal/fixture.ts'

const silentLog = logTo(() => undefined)

/** Creates a Raft log with one file that holds `content`. */
async function makeLog(disk: Disk, content: string): Promise<void> {
  await disk.makeDirectory('wal')
  const file = await disk.open('wal/content', { create: true })
  await file.write(0, utf8(content))
  await file.sync()
  await file.close()
}

/** The content of the logs that are set aside, by name. */
async function logsSetAside(disk: Disk): Promise<Record<string, string>> {
  const all: Record<string, string> = {}
  for (const name of await disk.list('')) {
    if (!name.startsWith('wal.aside-')) continue
    all[name] = new TextDecoder().decode(await disk.readFile(`${name}/content`))
  }
  return all
}

async function setAsideAt(disk: Disk, wallMs: number, content: string): Promise<void> {
  await makeLog(disk, content)
  await setLogAside(disk, wallMs, silentLog)
}

t.test('the last two logs are kept', async (t) => {
  const disk = newDisk().mount()
  const all = { first: 1000.5, second: 2000, third: 3000 }
  for (const [content, wallMs] of Object.entries(all)) await setAsideAt(disk, wallMs, content)
  t.same(await logsSetAside(disk), { 'wal.aside-2000': 'second', 'wal.aside-3000': 'third' })
  t.notOk(await disk.exists('wal'))
})

/**
 * A machine without a clock battery starts in 1970. If logs were ordered by that clock, the newest log would be
 * removed first.
 */
t.test('a clock that is behind does not remove the log that was just set aside', async (t) => {
  const disk = newDisk().mount()
  await setAsideAt(disk, 5000, 'first')
  await setAsideAt(disk, 6000, 'second')
  await setAsideAt(disk, 30, 'third')
  t.same(await logsSetAside(disk), { 'wal.aside-6000': 'second', 'wal.aside-6001': 'third' })
  await setAsideAt(disk, 6001, 'fourth')
  t.same(await logsSetAside(disk), { 'wal.aside-6001': 'third', 'wal.aside-6002': 'fourth' })
})

t.test('aside-999 is older than aside-1000, and logs renamed by hand are kept', async (t) => {
  const disk = newDisk().mount()
  await setAsideAt(disk, 900, 'first')
  await disk.rename('wal.aside-900', 'wal.aside-for-the-vendor')
  await setAsideAt(disk, 999, 'second')
  await setAsideAt(disk, 1000, 'third')
  await setAsideAt(disk, 1001, 'fourth')
  t.same(await logsSetAside(disk), {
    'wal.aside-1000': 'third',
    'wal.aside-1001': 'fourth',
    'wal.aside-for-the-vendor': 'first',
  })
})
