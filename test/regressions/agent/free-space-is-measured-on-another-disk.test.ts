/** With containerd's image store, the agent measured `/var/lib/containerd` even if containerd had another `root`. */
import t from 'tap'
import { machineWith } from '../../support/engine-machine.ts'

t.test("free space is measured at containerd's root", async (t) => {
  const directories = { 'var/lib/containerd/file': '', 'data/images/file': '' }
  const config = 'version = 2\n# root = "/old"\nroot = \'/data/images\'\n'
  const pathWith = async (files: Readonly<Record<string, string>>) => {
    const { engine } = await machineWith(t, { ...directories, ...files })
    return (await engine.diskSpace()).path
  }
  t.equal(await pathWith({ 'etc/containerd/config.toml': config }), '/data/images')
  t.equal(
    await pathWith({ 'proc/70/cmdline': 'containerd\0--root=/data/images\0' }),
    '/data/images',
  )
  t.equal(
    await pathWith({ 'proc/70/cmdline': 'containerd\0-c\0/own.toml\0', 'own.toml': config }),
    '/data/images',
  )
  t.equal(
    await pathWith({ 'etc/containerd/config.toml': '[plugins.other]\nroot = "/data/images"\n' }),
    '/var/lib/containerd',
  )
})
