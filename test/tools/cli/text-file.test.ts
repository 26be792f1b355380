/** Files saved as Latin-1. The CLI must not replace their invalid bytes with U+FFFD and send the damaged text. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { readUserBytes, readUserFile } from '../../../src/platform/files/file-tree.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import { makeTestCluster } from './fixture.ts'

/** Creates a test cluster whose commands read real files from a temporary directory. */
async function clusterWithRealFiles(t: Test) {
  const { jangada } = await makeTestCluster(t)
  const directory = t.testdir()
  return {
    write: (name: string, text: string, encoding: BufferEncoding = 'latin1'): void =>
      writeFileSync(path.join(directory, name), text, encoding),
    run: (line: string) =>
      jangada(line, {
        readFile: (file) => readUserFile(path.join(directory, file)),
        readBytes: (file) => readUserBytes(path.join(directory, file)),
        projectFiles: async () => projectFiles(directory),
      }),
  }
}

const service = '[Service]\nExecStart=/usr/bin/docker run busybox\n'

t.test('a unit file that is not UTF-8 is refused with the line number', async (t) => {
  const { write, run } = await clusterWithRealFiles(t)
  write('good.service', service)
  for (const name of ['web.service', 'web@.service']) write(name, `${service}Environment=A=café\n`)
  for (const line of [
    'unit verify web.service',
    'submit good.service web.service',
    'start ./web@1.service --no-block',
    'job start web.service -d',
  ]) {
    const err = /web@?\.service:3: the line is not valid UTF-8.*JGD_UNIT_SYNTAX/
    t.match(await run(line), { code: 1, err }, line)
  }
  t.notMatch((await run('unit files')).out, '.service', 'nothing is stored')
  t.match((await run('unit verify web.service good.service')).out, 'good.service: ok')
})

t.test('as in systemd, comments may have any bytes, and U+FFFD is a valid character', async (t) => {
  const { write, run } = await clusterWithRealFiles(t)
  write('comments.service', `# café\n${service}Environment=A=1 \\\n ; café\n B=2\n`)
  write('valid.service', `\uFEFF${service}Environment=A=é\uFFFD\n`, 'utf8')
  t.match(await run('submit comments.service valid.service'), { code: 0 })
  t.match((await run('cat valid')).out, 'A=é\uFFFD')
})

t.test('a cloud-config or a transaction that is not UTF-8 is refused too', async (t) => {
  const { write, run } = await clusterWithRealFiles(t)
  write('config.yaml', '#cloud-config\nhostname: café\n')
  write('txn.json', '{"then":\n[{"op": "put", "key": "a", "value": "café"}]}')
  for (const line of ['boot profile set gpu --cloud-config config.yaml', 'kv txn txn.json'])
    t.match(await run(line), { code: 2, err: /:2: the line is not valid UTF-8/ }, line)
})

t.test('the files of a Compose project must be UTF-8, except in comments', async (t) => {
  const { write, run } = await clusterWithRealFiles(t)
  const files = {
    'compose.yaml': 'name: shop\nservices: {web: {build: ., env_file: web.env, command: café}}',
    '.env': 'A=1\nB=café',
    'web.env': 'A=1\nPASSWORD=café',
    Dockerfile: 'FROM busybox\nRUN echo café',
  }
  const writeAll = (invalidFile?: string): void => {
    for (const [name, text] of Object.entries(files))
      write(name, `# café\n${name === invalidFile ? text : text.replace('é', 'e')}`)
  }
  writeAll()
  t.match(await run('compose config -q'), { code: 0 })
  for (const name of Object.keys(files)) {
    writeAll(name)
    const err = `${name}:3: the line is not valid UTF-8`
    t.match(await run('compose config -q'), { code: 1, err }, name)
  }
})
