/** The keys `image` and `build` of a service. */
import { resolvePath, resolveWithHome } from '../../base/text/paths.ts'
import { isImageReference } from '../units/docker/run.ts'
import { decodeFile, lacksFiles, locationOfFile } from './load.ts'
import type { BuildPlan, ServiceContext } from './plan.ts'
import { type Field, Report } from './values.ts'
import { interpolate } from './variables.ts'

const cacheAdvice = 'the engine that builds has its own cache'
/** Maps each ignored key to the reason why it has no effect. */
const keysWithoutEffect: Readonly<Record<string, string>> = {
  cache_from: cacheAdvice,
  cache_to: cacheAdvice,
  extra_hosts: 'the build uses the name servers of its machine',
  isolation: 'only Windows has it',
  network: 'the build uses the default network of its engine',
  no_cache_filter: 'use no_cache, which applies to all stages',
  platforms:
    'the image is built for the platform of the machine that builds, and runs only on that platform',
  provenance: 'the image gets no attestations',
  sbom: 'the image gets no attestations',
  shm_size: "the build has the engine's default",
  tags: 'the cluster names the image itself',
  ulimits: "the build has the engine's defaults",
}
const unsupportedKeys = ['additional_contexts', 'entitlements', 'privileged', 'secrets', 'ssh']
const registryAdvice = 'build the image elsewhere, push it to a registry, and use "image"'

export function readImage(context: ServiceContext): void {
  const { root, service, plan } = context
  const image = service.get('image')
  const name = image.text() ?? ''
  // A service may use the image that another service builds.
  const [builder, builderKeys] = service.get('build').isSet
    ? [plan.name, service]
    : (root
        .get('services')
        .entries()
        .find(
          ([, each]) => each.get('build').isSet && name !== '' && each.get('image').text() === name,
        ) ?? [])
  if (builder !== undefined && builderKeys !== undefined) {
    const build = readBuild(context, builder, builderKeys.get('build'))
    plan.image = build === undefined ? '' : { ...build, imageName: name }
    const policy = service.get('pull_policy').text()
    if (builder === plan.name && name !== '' && policy !== 'build' && policy !== 'never')
      image.warn(
        `Docker Compose would first try to pull ${name}, but Jangada builds it. To pull it, add --no-build. To build it without this warning, write "pull_policy: build"`,
      )
  } else if (isImageReference(name)) plan.image = name
  else if (image.isSet) image.error(`"${name}" is not the name of an image. Is a variable empty?`)
  else service.error('the service needs "image" or "build"')
}

function readSettings(
  build: Field,
): Pick<BuildPlan, 'labels' | 'target' | 'usesCache' | 'pullsAlways'> {
  return {
    labels: Object.fromEntries(
      build
        .get('labels')
        .entries()
        .map(([name, field]) => [name, field.text() ?? '']),
    ),
    target: build.get('target').text() ?? '',
    usesCache: build.get('no_cache').boolean() !== true,
    pullsAlways: build.get('pull').boolean() === true,
  }
}

/** As in Docker, the default name may also be in lower case. */
function findDockerfile(
  computer: ServiceContext['project']['computer'],
  directory: string,
  name: string | undefined,
): string {
  const usual = resolvePath(directory, name ?? 'Dockerfile')
  if (name !== undefined || computer.kindOf(usual) === 'file') return usual
  const lowerCase = resolvePath(directory, 'dockerfile')
  return computer.kindOf(lowerCase) === 'file' ? lowerCase : usual
}

function readBuild(
  { project, report, root }: ServiceContext,
  service: string,
  build: Field,
): Omit<BuildPlan, 'imageName'> | undefined {
  const { computer, lookup } = project
  if (lacksFiles(computer, build, 'Use an image from a registry')) return undefined
  const written = build.get('context').text() ?? '.'
  const { at, isSet } = build.get('context')
  const directory = isSet ? at.directory : (at.projectDirectory ?? at.directory)
  const path = resolveWithHome(computer.homeDirectory, directory, written)
  const dockerfilePath = findDockerfile(computer, path, build.get('dockerfile').text())
  const readText = (file: string): string | undefined => {
    const bytes = computer.read(file)
    return bytes && decodeFile(bytes, locationOfFile(computer, file), report)
  }
  const dockerfile = build.get('dockerfile_inline').text() ?? readText(dockerfilePath)
  const args = Object.fromEntries(
    build
      .get('args')
      .entries()
      .flatMap(([name, field]) => {
        const value = field.text() ?? lookup(name)
        return value === undefined ? [] : [[name, value]]
      }),
  )
  const settings = readSettings(build)
  for (const [key, why] of Object.entries(keysWithoutEffect)) build.get(key).warnIfSet(why)
  for (const key of unsupportedKeys) build.get(key).rejectIfSet(registryAdvice)
  build.rejectOtherKeys()
  if (/^(?:\w+:\/\/|git@|github\.com\/)/.test(written))
    return build.error(
      'a URL as the context is not supported: clone the repository, and name its directory',
    )
  if (computer.kindOf(path) !== 'directory')
    return build.error(`the directory ${written} does not exist`)
  if (dockerfile === undefined) return build.error(`the file ${dockerfilePath} does not exist`)
  const ignore =
    readText(`${dockerfilePath}.dockerignore`) ?? readText(resolvePath(path, '.dockerignore')) ?? ''
  const baseImages = baseImagesOf(dockerfile, args, build)
  warnAboutBuiltBaseImages(root, service, baseImages)
  return {
    service,
    context: { kind: 'build', path, dockerfile, ignore },
    args,
    baseImages,
    ...settings,
  }
}

/** Docker Compose lets a build use another service's built image. Jangada cannot, because it renames built images. */
function warnAboutBuiltBaseImages(
  root: Field,
  service: string,
  baseImages: readonly string[],
): void {
  const services = root.get('services')
  for (const [other, keys] of services.entries()) {
    if (other === service || !keys.get('build').isSet) continue
    const image = keys.get('image').text()
    if (image === undefined || !baseImages.includes(withTag(image))) continue
    services
      .get(service)
      .get('build')
      .warn(
        `the base image ${image} comes from a registry, not from the build of ${other}. Use stages of one Dockerfile, and "target"`,
      )
  }
}

/** The images that a Dockerfile names: in `FROM`, in `--from`, and as its `syntax`. */
function baseImagesOf(
  dockerfile: string,
  args: Readonly<Record<string, string>>,
  { at }: Field,
): readonly string[] {
  const variables = new Map<string, string>()
  // Interpolation errors are discarded, because the engine reports errors in a Dockerfile.
  const expand = (text: string): string =>
    interpolate(text.replaceAll(/["']/g, ''), (name) => variables.get(name), at, new Report())
  const stages = new Set(['scratch'])
  const images = new Set(/^#\s*syntax\s*=\s*(\S+)/i.exec(dockerfile)?.slice(1))
  const use = (name: string): void => {
    if (!stages.has(name.toLowerCase()) && !/^\d+$/.test(name)) images.add(name)
  }
  for (const line of dockerfile.replaceAll(/\\\r?\n/g, ' ').split('\n')) {
    const [, argument, fallback = ''] = /^\s*ARG\s+(\w+)(?:=(\S*))?/i.exec(line) ?? []
    if (argument !== undefined && !variables.has(argument))
      variables.set(argument, args[argument] ?? expand(fallback))
    const [, base, stage] = /^\s*FROM\s+(?:--\S+\s+)*(\S+)(?:\s+AS\s+(\S+))?\s*$/i.exec(line) ?? []
    const source = /^\s*(?:COPY|RUN)\s.*?(?:--|[=,])from=([^\s,]+)/i.exec(line)?.[1]
    for (const name of [base, source]) if (name !== undefined) use(expand(name))
    if (stage !== undefined) stages.add(stage.toLowerCase())
  }
  // Without a tag, the engine's API would pull all tags.
  return [...images].filter(isImageReference).map(withTag)
}

const withTag = (name: string): string => (/[:@][^/]*$/.test(name) ? name : `${name}:latest`)
