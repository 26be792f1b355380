/** What a program that unpacks foreign data can reach. The checks run with root's rights, and with those of the node. */
import { readFile } from 'node:fs/promises'
import type { Test } from 'tap'
import { runScript } from '../../src/platform/volumes/scripts.ts'

const sh = async (text: string, ...args: string[]): Promise<string> =>
  (await runScript({ what: text, text, args })).trim()

/** Attaches an empty disk of the test's own, and makes the directory `new` beside it. */
async function diskIn(t: Test, home: string) {
  const attach = 'mkdir -p "$1/new"; truncate -s 1M "$1/disk"; losetup -f --show "$1/disk"'
  const device = await sh(attach, home)
  t.teardown(() => sh('losetup -d "$1"', device))
  const numbers = await sh('stat -c "0x%t 0x%T" "$1"', device)
  const hasMarker = async () => (await readFile(`${home}/disk`, 'latin1')).includes('marker')
  return { device, numbers, hasMarker }
}

export async function sandboxContract(t: Test, home: string, isService: boolean): Promise<void> {
  const writesOnly = `${home}/new`
  const inSandbox = (text: string, ...args: string[]) =>
    runScript({ what: text, text, args: [writesOnly, ...args], writesOnly })
  const write = 'echo marker | dd of="$file" conv=fsync,nocreat status=none || true'

  await t.test('a device file can be created, but not opened', async (t) => {
    const { device, numbers, hasMarker } = await diskIn(t, home)
    await inSandbox(
      `for file in "$1/device" /dev/new; do mknod "$file" b $2; ${write}; done`,
      numbers,
    )
    await inSandbox(`file=$2; ${write}`, device)
    t.equal(await sh('stat -c %F "$1/device"', writesOnly), 'block special file')
    t.notOk(await hasMarker())
    if (!isService) return
    const allow = 'mount -n --bind "$1" "$1"; mount -n -o remount,bind,dev none "$1"'
    await inSandbox(`${allow}; file=$1/device; ${write}`)
    t.notOk(await hasMarker(), 'nor on a mount that allows devices')
  })

  await t.test("the machine's sockets, settings and files are out of sight", async (t) => {
    const paths = ['/run/lock', '/proc/sys', '/sys/kernel', '/etc/passwd', `${home}/disk`]
    t.equal(await inSandbox('shift; ls -d "$@" 2>/dev/null || true', ...paths), '')
  })
}
