/**
 * Writes the software bills of materials (SBOM) of a release in the CycloneDX format: what the binary and the
 * system image contain. They have no date and no random number, so that equal releases have equal files.
 */
import { createHash } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { Contrib, Enums, Models, Serialize, Spec } from '@cyclonedx/cyclonedx-library'
import { bundleContentsFile } from './binary.mjs'
import { dashboardContentsFile } from './dashboard.mjs'
import { loaders, signedLoadersDirectory, downloadedRelease } from './loaders.mjs'
import { capture, inRoot } from './project.mjs'
import { targetOf } from './target.mjs'

const { ComponentType, HashAlgorithm } = Enums
const { Component } = Models
const { version } = JSON.parse(readFileSync(inRoot('package.json'), 'utf8'))

/**
 * Lists the npm packages in the bundle, Node with the libraries in it, and the boot loaders. `file` is the binary, and
 * its SBOM is written to `output`.
 */
export async function writeBinarySbom(file, output, architecture) {
  const components = [
    ...bundledPackages(architecture),
    nodeComponent(),
    ...(await loaderComponents()),
  ]
  writeSbom(file, output, components)
}

/** Lists the `packages` of the image as src/tools/image/packages.ts returns them. */
export async function writeImageSbom(file, output, packages) {
  const components = packages.map((each) => debianComponent(each, downloadedRelease))
  writeSbom(file, output, components)
}

function writeSbom(file, output, components) {
  const bom = new Models.Bom()
  const name = path.basename(file)
  const product = new Component(ComponentType.Application, name, { version, bomRef: name })
  product.hashes.set(HashAlgorithm['SHA-256'], sha256(file))
  bom.metadata.component = product
  // npm may install the same version of a package in several directories.
  const unique = new Map(components.map((component) => [component.purl, component]))
  for (const component of unique.values()) {
    bom.components.add(component)
    product.dependencies.add(component.bomRef)
  }
  const serializer = new Serialize.JsonSerializer(
    new Serialize.JSON.Normalize.Factory(Spec.Spec1dot6),
  )
  writeFileSync(output, `${serializer.serialize(bom, { sortLists: true, space: 2 })}\n`)
}

const sha256 = (file) => createHash('sha256').update(readFileSync(file)).digest('hex')

/** The directories of the npm packages of which at least one byte is in these `outputs` of esbuild's metafile. */
export function packageDirectories(outputs) {
  const directories = new Set()
  for (const { inputs } of outputs) {
    for (const [file, { bytesInOutput }] of Object.entries(inputs)) {
      const directory = /^(.*\/)?node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0]
      if (directory !== undefined && bytesInOutput > 0) directories.add(directory)
    }
  }
  return [...directories]
}

/** The directories of the npm packages in the bundle or the dashboard, and of the native part of koffi. */
export function binaryPackageDirectories(architecture) {
  const outputs = [bundleContentsFile, dashboardContentsFile].flatMap((file) =>
    Object.values(JSON.parse(readFileSync(file, 'utf8')).outputs),
  )
  return [targetOf(architecture).koffiPackage, ...packageDirectories(outputs)]
}

function bundledPackages(architecture) {
  const { Builders, Factories } = Contrib.FromNodePackageJson
  const builder = new Builders.ComponentBuilder(
    new Factories.ExternalReferenceFactory(),
    new Contrib.License.Factories.LicenseFactory(),
  )
  return binaryPackageDirectories(architecture).map((directory) => {
    const manifest = JSON.parse(readFileSync(inRoot(directory, 'package.json'), 'utf8'))
    const component = builder.makeComponent(manifest, ComponentType.Library)
    // `%40` is the `@` of a scope.
    const purl = `pkg:npm/${manifest.name.replace('@', '%40')}@${manifest.version}`
    return withPurl(component, purl)
  })
}

/**
 * The entries of `process.versions` that are libraries. The other entries are interfaces of Node (`modules`,
 * `napi`), data (`unicode`, `cldr`, `tz`) and tools that the binary does not use.
 */
const nodeLibraries = ['ada', 'ares', 'brotli', 'icu', 'llhttp', 'nghttp2', 'openssl', 'simdjson']
nodeLibraries.push(
  'simdutf',
  'sqlite',
  'undici',
  'uv',
  'v8',
  'zlib',
  'zstd',
  'libffi',
  'lief',
  'merve',
)

/** `process.versions` describes the binary too, because this process runs on the same pinned Node. */
function nodeComponent() {
  const { node, ...libraries } = process.versions
  const component = generic('node', node)
  component.cpe = `cpe:2.3:a:nodejs:node.js:${node}:*:*:*:*:*:*:*`
  for (const name of nodeLibraries) {
    if (libraries[name] !== undefined) component.components.add(generic(name, libraries[name]))
  }
  return component
}

const generic = (name, libraryVersion) =>
  withPurl(
    new Component(ComponentType.Library, name, { version: libraryVersion }),
    `pkg:generic/${name}@${encodeURIComponent(libraryVersion)}`,
  )

/** The Debian packages of the boot loaders, and their files in the binary. */
async function loaderComponents() {
  const { readPackages } = await import('../../src/tools/image/packages.ts')
  const packages = [await installedPackage('ipxe'), ...(await readPackages(signedLoadersDirectory))]
  const { loaderArchitectures } = await import('../../src/tools/image/recipe.ts')
  const fileOf = ({ name, architecture }) =>
    name === 'ipxe'
      ? 'undionly.kpxe'
      : `${name.split('-')[0]}${loaderArchitectures[architecture].uefi}.efi`
  return Promise.all(
    packages.map(async (each) => {
      const distribution = each.name === 'ipxe' ? await debianRelease() : downloadedRelease
      const component = debianComponent(each, distribution)
      const name = fileOf(each)
      const loader = new Component(ComponentType.File, name, { bomRef: name })
      loader.hashes.set(HashAlgorithm['SHA-256'], sha256(loaders[name]))
      component.components.add(loader)
      return component
    }),
  )
}

async function installedPackage(name) {
  const format = '--showformat=${Version} ${Architecture} ${source:Package} ${source:Version}'
  const { code, output } = await capture('dpkg-query', [format, '--show', name])
  if (code !== 0)
    throw new Error(`release: the version of the package ${name} is unknown:\n${output}`)
  const [packageVersion, architecture, source, sourceVersion] = output.split(' ')
  return { name, version: packageVersion, architecture, source, sourceVersion }
}

async function debianRelease() {
  const text = readFileSync('/etc/os-release', 'utf8')
  return `debian-${/^VERSION_ID="?(\d+)/m.exec(text)?.[1] ?? 'unknown'}`
}

/** The purl includes the source package (`upstream`), because scanners look up known vulnerabilities by it. */
function debianComponent({ name, architecture, source, sourceVersion, ...rest }, distribution) {
  const component = new Component(ComponentType.Library, name, { version: rest.version })
  const qualifiers = [
    `arch=${architecture}`,
    `distro=${distribution}`,
    `upstream=${source}%40${encodeURIComponent(sourceVersion)}`,
  ]
  const escapedName = encodeURIComponent(name)
  const purl = `pkg:deb/debian/${escapedName}@${encodeURIComponent(rest.version)}`
  return withPurl(component, `${purl}?${qualifiers.join('&')}`)
}

function withPurl(component, purl) {
  component.purl = purl
  component.bomRef.value = purl
  return component
}
