/**
 * The cases of the rollout are the text files in `testdata`. A line that begins with `>` is a command of `world.ts`. The
 * lines below it are the writes and status changes that follow. `UPDATE_TESTDATA=1` writes those lines again.
 */
import path from 'node:path'
import { testEachFile } from '../../support/testdata.ts'
import { World } from './world.ts'

testEachFile(path.join(import.meta.dirname, 'testdata'), () => {
  const world = new World()
  return (line) => (line.startsWith('> ') ? world.run(line.slice(2)) : [])
})
