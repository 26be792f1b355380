/**
 * The parts of the binary that depend on the architecture, and the programs that work on them. For the architecture of
 * another computer, Node runs in QEMU, because only Node itself can write its code caches.
 */
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs'
import path from 'node:path'
import { architectures, capture, inRoot, ownArchitecture, say } from './project.mjs'

/** `nodePackage` and `koffiPackage` are relative to the checkout. `runNode` is the beginning of a command line. */
export function targetOf(architecture = ownArchitecture) {
  const { node: cpu, gnu } = architectures[architecture]
  const isOwn = architecture === ownArchitecture
  const packages = [`node-linux-${cpu}`, `@koromix/koffi-linux-${cpu}`]
  // npm installs only the packages for this computer.
  const [nodePackage, koffiPackage] = packages.map((name) =>
    isOwn ? `node_modules/${name}` : `.cache/foreign/${name}@${lockedPackage(name).version}`,
  )
  const node = inRoot(nodePackage, 'bin/node')
  return {
    architecture,
    packages: { [packages[0]]: nodePackage, [packages[1]]: koffiPackage },
    nodePackage,
    koffiPackage,
    node,
    koffi: inRoot(koffiPackage, `linux_${cpu}/koffi.node`),
    runNode: isOwn ? [node] : [`/usr/bin/qemu-${gnu}-static`, '-L', `/usr/${gnu}-linux-gnu`, node],
    strip: isOwn ? 'strip' : `${gnu}-linux-gnu-strip`,
  }
}

const lockedPackage = (name) =>
  JSON.parse(readFileSync(inRoot('package-lock.json'), 'utf8')).packages[`node_modules/${name}`]

/** Downloads those npm packages of the target that are missing, and checks them against the lock file. */
export async function downloadPackages({ packages }) {
  for (const [name, directory] of Object.entries(packages)) {
    if (existsSync(inRoot(directory))) continue
    const { version, integrity } = lockedPackage(name)
    say(`build: downloading ${name}`)
    mkdirSync(path.dirname(inRoot(directory)), { recursive: true })
    const cwd = mkdtempSync(`${inRoot(directory)}.new-`)
    const file = (
      await runOrThrow('npm', ['pack', '--silent', `${name}@${version}`], { cwd })
    ).trim()
    const digest = createHash('sha512').update(readFileSync(path.join(cwd, file)))
    if (`sha512-${digest.digest('base64')}` !== integrity)
      throw new Error(`build: ${file} does not match package-lock.json`)
    await runOrThrow('tar', ['--extract', '--no-same-owner', '--file', file], { cwd })
    renameSync(path.join(cwd, 'package'), inRoot(directory))
    rmSync(cwd, { recursive: true })
  }
}

/** Resolves with the output of the command. */
export async function runOrThrow(command, args, options) {
  const { code, output } = await capture(command, args, options)
  if (code !== 0) throw new Error(`build: ${path.basename(command)} ended with ${code}:\n${output}`)
  return output
}
