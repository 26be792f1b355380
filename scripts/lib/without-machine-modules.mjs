/** An esbuild plugin that turns the program into its client: the command line without the node. */
import path from 'node:path'
import { inRoot, root } from './project.mjs'

/** The modules that act on a machine of the cluster. Each of their exports is replaced by a function that refuses. */
const machineModules =
  /\/src\/(daemon\/(?!config\.ts|upgrade\/program\.ts).+|tools\/image\/(build|pack)\.ts|tools\/offline\/(recover|restore)\.ts)$/

const refusal = `
  import { JangadaError } from ${JSON.stringify(inRoot('src/base/errors.ts'))}
  function refuse() {
    throw new JangadaError('JGD_TOOL_MISSING', 'this command acts on the machine itself, and the npm package has only the client', {
      hint: 'run it on a server with the Debian package: apt install ./jangada_*.deb',
    })
  }
`

export const withoutMachineModules = {
  name: 'without-machine-modules',
  setup(build) {
    // esbuild's own filters have no lookahead.
    build.onLoad({ filter: /\.ts$/ }, async ({ path: file }) => {
      if (!machineModules.test(`/${path.relative(root, file)}`)) return undefined
      const options = { entryPoints: [file], format: 'esm', write: false, metafile: true }
      const [{ exports }] = Object.values((await build.esbuild.build(options)).metafile.outputs)
      return { contents: `${refusal} export { ${exports.map((each) => `refuse as ${each}`)} }` }
    })
  },
}
