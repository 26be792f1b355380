/**
 * The keys that mount files into a service: `volumes`, `volumes_from`, `configs` and `secrets`.
 *
 * A relative path never means a path of the machine that runs the container. If the path contains files, the client
 * uploads them. Otherwise the path becomes a volume for the container's data.
 */
import { resolvePath, resolveWithHome, relativePath } from '../../base/text/paths.ts'
import type { BlobSource, FileAccess } from '../../base/units/blobs.ts'
import { fromUtf8, toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { externalVolumeLabel, projectLabel } from '../../base/units/container-spec.ts'
import { type LocalComputer, nullDevice } from '../../base/units/projects.ts'
import { interfacePath, isWithin, mayHoldData } from '../units/data-paths.ts'
import { parseBytes } from '../units/docker-values.ts'
import { secretsPerUnitMax } from '../units/secret-uses.ts'
import { copyKeys, declarationOf, declaredName } from './declarations.ts'
import { isDockerSocket, useClusterSocket, wantsClusterSocket } from './docker-socket.ts'
import { lacksFiles, type LoadedProject, lookupAt } from './load.ts'
import { addFlag, taskSlotPlaceholder, joinFields, type ServiceContext } from './plan.ts'
import { isWrittenForSwarm } from './spread.ts'
import type { Field } from './values.ts'

interface Mount {
  readonly field: Field
  readonly type: 'volume' | 'bind' | 'tmpfs'
  /** Empty for an anonymous volume. */
  readonly source: string
  readonly target: string
  readonly isReadOnly: boolean
  /** The other options of `--volume`, such as `z` and `nocopy`. For a tmpfs, those of `--tmpfs`. */
  readonly options: readonly string[]
}

/** People put these into a directory that is otherwise empty, because Git does not keep empty directories. */
const placeholderFile =
  /^(?:\.git(?:keep|ignore)|\.keep|\.placeholder|\.empty|\.DS_Store|readme(?:\.md|\.txt)?)$/i
/**
 * Every machine has these paths, so they cause no warning when mounted read-only. A service might store data below
 * them, for example in `/etc/letsencrypt`.
 */
const readableSystemPath = /^\/(?:etc|usr)(?:\/|$)/
/** The keys that let a service move although it writes to a host path, each with its key in a unit file. */
const hostPathKeys = { 'x-shared-paths': 'SharedPaths', 'x-disposable-paths': 'DisposablePaths' }
/** The values of `Mount.options` that the engine applies to each kind of mount. */
const optionsOfKind = {
  'a host path': /^(?:z|Z|r?shared|r?slave|r?private)$/,
  'a volume': /^(?:z|Z|nocopy)$/,
  'a volume with labels or a driver': /^nocopy$/,
  'a tmpfs': /^(?:size|mode)=/,
  'uploaded files': /^$/,
}
/** The file name in the location of a mount that comes from `compose run --volume`. */
export const volumeFlag = '--volume'
/** A directory tree deeper than this counts as not empty. The limit also breaks symlink cycles. */
const emptyDepthMax = 4

export function readMounts(context: ServiceContext): void {
  const { service, plan } = context
  const mounts = mountsOf(context, plan.name, service, new Set([plan.name]))
  // A later mount replaces an earlier one with the same target.
  const byTarget = new Map(mounts.map((mount) => [resolvePath('/', mount.target), mount]))
  for (const [target, mount] of byTarget) {
    if (
      !context.isSpread ||
      !isDockerSocket(mount.source) ||
      !wantsClusterSocket(context.root, service)
    )
      addMount(context, mount)
    else useClusterSocket(context, mount.field, target)
  }
  for (const kind of ['configs', 'secrets'] as const) {
    for (const item of service.get(kind).items()) {
      // As in Docker Compose, a volume hides a config or a secret with the same target.
      if (!byTarget.has(targetOf(kind, item))) addConfigOrSecret(context, kind, item)
    }
  }
}

/** Splits an item of `volumes_from` into the name of the service and the mode. */
const splitVolumesFrom = (item: Field): readonly string[] =>
  (item.text() ?? '').replace(/^service:/, '').split(':')

/** The services under `volumes_from`, each with its item. */
export const volumesFromServices = (service: Field): readonly (readonly [string, Field])[] =>
  service
    .get('volumes_from')
    .items()
    .filter((item) => item.text()?.startsWith('container:') === false)
    .map((item) => [splitVolumesFrom(item)[0] ?? '', item])

/**
 * `volumes_from` copies the other service's mounts. Volumes declared in that service's image are not copied, because
 * the image is not inspected here.
 */
function mountsOf(
  context: ServiceContext,
  name: string,
  service: Field,
  visited: Set<string>,
): readonly Mount[] {
  const inherited = service
    .get('volumes_from')
    .items()
    .flatMap((item) => {
      const [other = '', mode] = splitVolumesFrom(item)
      const otherService = context.root.get('services').get(other)
      if (!otherService.isSet) return item.error('name another service of this project') ?? []
      if (visited.has(other)) return []
      visited.add(other)
      item.warn(
        `only the mounts under "volumes" of ${other} are shared, not the volumes of its image`,
      )
      if (!/^(?:ro|rw)$/.test(mode ?? 'rw'))
        item.warn(`"${mode}" has no effect. For read-only, write ro`)
      const mounts = mountsOf(context, other, otherService, visited)
      return mounts.map((mount) => ({ ...mount, isReadOnly: mount.isReadOnly || mode === 'ro' }))
    })
  const own = service
    .get('volumes')
    .items()
    .flatMap((item) => (item.isMapping ? longMount(item) : shortMount(item)) ?? [])
  const instance = name === context.plan.name ? taskSlotPlaceholder : '1'
  // An anonymous volume gets a name, so that its data survives updates, as with Docker Compose.
  const withName = (mount: Mount): Mount =>
    mount.type === 'volume' && mount.source === ''
      ? {
          ...mount,
          source: `${anonymousMark}${name}-${instance}_${slugOf(resolvePath('/', mount.target))}`,
        }
      : mount
  return [...inherited, ...own.map(withName)]
}

/** Marks an anonymous volume. The name of a declared volume cannot begin with this character. */
const anonymousMark = ':'

function shortMount(field: Field): Mount | undefined {
  const parts = (field.text() ?? '').split(':')
  const [source = '', target = '', optionText = ''] = parts.length === 1 ? ['', ...parts] : parts
  if (parts.length > 3 || parts.includes('')) {
    return field.error(
      `expected SOURCE:TARGET[:OPTIONS], not "${parts.join(':')}". Is a variable empty?`,
    )
  }
  const written = optionText.split(',')
  const options = written.filter((each) => /^(?:z|Z|nocopy|r?shared|r?slave|r?private)$/.test(each))
  // `cached`, `delegated` and `consistent` have a meaning only on macOS.
  const unknown = written.find(
    (each) => !options.includes(each) && !/^(?:|ro|rw|cached|delegated|consistent)$/.test(each),
  )
  if (unknown !== undefined)
    field.warn(
      `"${unknown}" is not an option of a volume, and has no effect. For read-only, write ro`,
    )
  const type = /^[./~]/.test(source) ? 'bind' : 'volume'
  const isReadOnly = written.lastIndexOf('ro') > written.lastIndexOf('rw')
  return { field, type, source, target, isReadOnly, options }
}

/** The kernel reads `64m`, but not `64mb`, `64 m` or `1.5g`. */
const tmpfsSize = (text: string): string =>
  /[. ]/.test(text) ? String(parseBytes(text) ?? text) : text.replace(/i?b$/i, '')

function longMount(field: Field): Mount | undefined {
  if (/^(?:image|cluster|npipe)$/.test(field.get('type').text() ?? ''))
    return field.get('type').rejectIfSet('use a volume, a bind mount or a tmpfs')
  const type = field.get('type').choice(['volume', 'bind', 'tmpfs'] as const)
  const bind = field.get('bind')
  const volume = field.get('volume')
  const tmpfs = field.get('tmpfs')
  const size = tmpfs.get('size').text()
  const mode = tmpfs.get('mode').mode()
  const options = [
    ...bind.get('propagation').texts(),
    ...bind.get('selinux').texts(),
    ...(volume.get('nocopy').boolean() === true ? ['nocopy'] : []),
    ...(size === undefined ? [] : [`size=${tmpfsSize(size)}`]),
    ...(mode === undefined ? [] : [`mode=${mode.toString(8)}`]),
  ]
  // Accept and ignore this key. It changes nothing on Linux.
  field.get('consistency')
  if (type === 'tmpfs') field.get('source').warnIfSet('a tmpfs has no source')
  if (bind.get('create_host_path').boolean() === false)
    bind
      .get('create_host_path')
      .warn('this has no effect: if the path is missing, the container gets an empty directory')
  if (bind.get('recursive').text() !== 'enabled')
    bind.get('recursive').rejectIfSet('a path is mounted with all mounts below it. Remove the key')
  field.get('image').warnIfSet('the mount is not of the type image')
  volume.get('labels').warnIfSet('write the labels where the volume is declared')
  volume.get('subpath').rejectIfSet('mount the whole volume, or declare another one')
  const source = field.get('source').text() ?? ''
  const target = field.get('target').text() ?? ''
  const isReadOnly = field.get('read_only').boolean() === true
  for (const each of [field, bind, volume, tmpfs]) each.rejectOtherKeys()
  if (!field.get('type').isSet) field.error('"type" is missing')
  // An empty path would mean the directory of the project.
  if (type === 'bind' && source === '')
    return field.error('"source" is missing. Is a variable empty?')
  if (type !== 'tmpfs' && target.includes(':'))
    return field.error('"target" cannot contain a colon')
  return type && { field, type, source, target, isReadOnly, options }
}

/** The options of the mount that apply to its kind. Warns about the others. */
function usableOptions({ field, options }: Mount, kind: keyof typeof optionsOfKind): string[] {
  const usable = options.filter((each) => optionsOfKind[kind].test(each))
  for (const each of options)
    if (!usable.includes(each)) field.warn(`"${each}" has no effect on ${kind}`)
  return usable
}

function addMount(context: ServiceContext, mount: Mount): void {
  const { field, type, source, target, isReadOnly } = mount
  if (type === 'bind') addPath(context, mount, field.at.directory)
  else if (type === 'tmpfs') {
    const all = [...(isReadOnly ? ['ro'] : []), ...usableOptions(mount, 'a tmpfs')]
    addFlag(context, field, 'tmpfs', all.length === 0 ? target : `${target}:${all.join()}`)
  } else if (source.startsWith(anonymousMark)) {
    addVolumeFlag(context, mount, `${context.project.name}_${source.slice(anonymousMark.length)}`)
  } else addDeclaredVolume(context, mount)
}

function addVolumeFlag(
  context: ServiceContext,
  mount: Mount,
  source: string,
  kind: 'a volume' | 'a host path' = 'a volume',
): void {
  const { field, target, isReadOnly } = mount
  const all = [...(isReadOnly ? ['ro'] : []), ...usableOptions(mount, kind)]
  addFlag(
    context,
    field,
    'volume',
    [source, target, ...(all.length === 0 ? [] : [all.join()])].join(':'),
  )
}

function addDeclaredVolume(context: ServiceContext, mount: Mount): void {
  const { field, source, target, isReadOnly } = mount
  const declared = declarationOf(context, 'volumes', source, field)
  if (declared === undefined) return
  const { name, isExternal } = declaredName(context.project.name, source, declared)
  const driver = declared.get('driver').text() ?? 'local'
  const driverOptions = declared.get('driver_opts')
  const labels = declared.get('labels').pairs()
  // `copies.ts` reads these keys. Marking them makes them suggestions for unknown ones.
  for (const key of copyKeys) declared.get(key)
  declared.rejectOtherKeys()
  if (isExternal && !context.options.existingVolumes.has(name)) {
    declared.warn(`the cluster does not know the volume ${name}, so it starts empty`)
  }
  if (isExternal) addFlag(context, field, 'label', `${externalVolumeLabel(name)}=true`)
  const isPlain = driver === 'local' && !driverOptions.isSet
  // By this label, the agent notices if the project later asks for a plain volume of this name.
  const ownLabels = isPlain || isExternal ? [] : [`${projectLabel}=${context.project.name}`]
  const device = driverOptions.get('device').text()
  const flags = (driverOptions.get('o').text() ?? '').split(',').map((each) => each.trim())
  if (driver === 'local' && device !== undefined && flags.includes('bind')) {
    declared.get('labels').warnIfSet('the volume is mounted as a path')
    // The image's files are never copied into a path.
    const options = [...mount.options, ...flags].filter(
      (each) => !/^(?:|bind|ro|rw|nocopy)$/.test(each),
    )
    const path = { source: device, options, isReadOnly: isReadOnly || flags.includes('ro') }
    addPath(context, { ...mount, ...path }, declared.at.directory)
  } else if (isPlain && labels.length === 0) {
    addVolumeFlag(context, mount, name)
  } else {
    const fields = [
      'type=volume',
      `source=${name}`,
      `target=${target}`,
      `volume-driver=${driver}`,
      ...(isReadOnly ? ['readonly'] : []),
      ...usableOptions(mount, 'a volume with labels or a driver').map((each) => `volume-${each}`),
      ...driverOptions.pairs().map((pair) => `volume-opt=${pair}`),
      ...[...labels, ...ownLabels].map((pair) => `volume-label=${pair}`),
    ]
    addFlag(context, field, 'mount', joinFields(fields))
  }
}

/** The path on the user's computer. Undefined for a host path on the machine that runs the container. */
export function localPath(
  { directory, computer }: LoadedProject,
  base: string,
  written: string,
): string | undefined {
  const path = resolveWithHome(computer.homeDirectory, base, written)
  // `${PWD}/conf` is absolute, but means the same as `./conf`.
  const isInProject = directory !== '/' && `${path}/`.startsWith(`${directory}/`)
  return !written.startsWith('/') || isInProject ? path : undefined
}

/** A readable form of the path that is the same on every computer: `./conf`, `../data`, `~/.config`. */
function displayPathOf(
  { directory, computer }: LoadedProject,
  path: string,
  written: string,
): string {
  if (written.startsWith('~')) return `~/${relativePath(computer.homeDirectory, path)}`
  return relativePath(directory, path).replace(/^(?!\.\.?(?:\/|$))/, './')
}

/**
 * Mounts a path of the machine, and notes whether it ties the service to that machine. On a command line, even a system
 * path gets a warning: the user has probably just seen it on their own computer.
 */
function addHostPath(context: ServiceContext, mount: Mount): void {
  const { root, service, plan } = context
  const { field, source, isReadOnly } = mount
  addVolumeFlag(context, mount, source, 'a host path')
  if (field.at.file === volumeFlag && !interfacePath.test(source)) {
    return field.warn(
      `${source} is a path of the machine that runs the container, not of this computer. To send files, use a relative path with :ro. To get files out, write them to standard output`,
    )
  }
  const lines = Object.entries(hostPathKeys).flatMap(([key, unitKey]) =>
    [...root.get(key).items(), ...service.get(key).items()].flatMap((item) => {
      const path = item.text() ?? ''
      if (!/^\/[^"\p{Cc}]*$/u.test(path)) return item.error('expected an absolute path') ?? []
      return isWithin(source, path) ? `${unitKey}="${path.replaceAll('%', '%%')}"` : []
    }),
  )
  plan.hostPathLines.push(...lines)
  const isGlobal = service.get('deploy').get('mode').text()?.startsWith('global') === true
  if (lines.length > 0 || isGlobal || !mayHoldData(source)) return
  if (!isReadOnly) {
    plan.hasHostPathData = true
    field.warn(
      `${source} is a path of the machine that first runs the service. The service stays there, and waits while that machine is down. To let it move, list the path under x-shared-paths or x-disposable-paths`,
    )
  } else if (!readableSystemPath.test(source)) {
    field.warn(
      `${source} is a path of the machine that runs the service, and does not move with it. If every machine has it, list it under x-shared-paths`,
    )
  }
}

function addPath(context: ServiceContext, mount: Mount, base: string): void {
  const { project, options, plan } = context
  const { field, source, target, isReadOnly } = mount
  const path = localPath(project, base, source)
  if (path === undefined) return addHostPath(context, mount)
  const { computer } = project
  if (lacksFiles(computer, field, 'Use a named volume, or a config with "content"'))
    return undefined
  const displayName = displayPathOf(project, path, source)
  const volume = `${project.name}_${slugOf(displayName)}`
  const kind = computer.kindOf(path)
  const isChosen = options.volumePaths.some(
    (each) => resolvePath(computer.workingDirectory, each) === path,
  )
  const hasFiles = containsFiles(computer, path, 0)
  if (kind === 'other')
    return field.error(`${displayName} is a socket or a device, and cannot be uploaded`)
  if (hasFiles && !isChosen && !options.existingVolumes.has(volume)) {
    if (!isReadOnly)
      field.warn(
        `${displayName} is uploaded. What the container writes there is not kept when the files change or the service moves. Add :ro if it only reads`,
      )
    usableOptions(mount, 'uploaded files')
    const blob: BlobSource = { kind: 'path', origin: `${project.name} ${displayName}`, path }
    plan.blobMounts.push({ source: blob, displayName, at: field.at, target, isReadOnly })
    return undefined
  }
  // A writable volume takes over the image's directory, so that it has the owner that the service needs.
  const flags = [...new Set([...mount.options, ...(isReadOnly ? ['nocopy'] : [])])]
  if (hasFiles && !isChosen)
    field.warn(
      `${displayName} is not uploaded, because it is the volume ${volume} since an earlier "up"`,
    )
  else if (!isChosen && !options.existingVolumes.has(volume)) {
    const reason = kind === undefined ? 'does not exist' : 'has no files except placeholders'
    const start = flags.includes('nocopy') ? 'empty' : `with the image's files in ${target}`
    field.warn(`${displayName} ${reason}, so the container gets a volume that starts ${start}`)
  }
  plan.volumePaths.push(displayName)
  return addVolumeFlag(context, { ...mount, options: flags }, volume)
}

/** A tree with only empty directories and placeholders, such as `data/db/.gitkeep`, contains no files. */
function containsFiles(computer: LocalComputer, path: string, depth: number): boolean {
  try {
    const kind = computer.kindOf(path)
    if (kind !== 'directory' || depth > emptyDepthMax) return kind !== undefined
    return computer
      .list(path)
      .some(
        (name) =>
          !placeholderFile.test(name) && containsFiles(computer, `${path}/${name}`, depth + 1),
      )
  } catch {
    // A database's directory is often readable only by the database user. The upload then fails, and its error
    // suggests --volume.
    return true
  }
}

/** Turns a path into part of a volume name. The hash keeps `./a/b` and `./a-b` apart. */
function slugOf(path: string): string {
  const readable = path
    .replaceAll(/[^a-zA-Z0-9]+/g, '-')
    .replaceAll(/^-|-$/g, '')
    .slice(-60)
  return `${readable}-${toHex(sha1(utf8(path))).slice(0, 6)}`
}

const sourceOf = (item: Field): string => (item.isMapping ? item.get('source') : item).text() ?? ''

const targetOf = (kind: 'configs' | 'secrets', item: Field): string =>
  resolvePath(
    kind === 'secrets' ? '/run/secrets' : '/',
    (item.isMapping ? item.get('target').text() : undefined) || sourceOf(item),
  )

function addConfigOrSecret(
  context: ServiceContext,
  kind: 'configs' | 'secrets',
  item: Field,
): void {
  const { project, plan } = context
  const key = sourceOf(item)
  const target = targetOf(kind, item)
  const written = writtenAccessOf(item)
  const declared = declarationOf(context, kind, key, item)
  if (declared === undefined) return
  const { name, isExternal } = declaredName(project.name, key, declared)
  const content = contentOf(context, declared, isExternal)
  refuseTemplates(project.computer, declared.get('template_driver'), content)
  const accessOf = (file: Content | undefined): FileAccess => {
    const own = file?.kind === 'path' ? project.computer.accessOf(file.path) : defaultAccess
    return chooseAccess(written, own, isWrittenForSwarm(context.root))
  }
  const access = accessOf(content)
  const origin = `${project.name} config ${key}`
  if (isExternal) {
    if (kind === 'configs')
      declared.warn(
        `the service waits until this is stored as a secret: jangada secret set ${name}`,
      )
    addFlag(context, item, 'secret', `${joinFields([name])},${secretOptions(target, access)}`)
  } else if (content !== undefined && kind === 'configs') {
    plan.blobMounts.push({
      source: { ...content, origin, access },
      displayName: `the config ${key}`,
      at: item.at,
      target,
      isReadOnly: true,
    })
  } else if (content !== undefined) {
    for (const [suffix, file] of secretFilesOf(project.computer, content, declared)) {
      const value = bytesOf(project.computer, file)
      const options = secretOptions(`${target}${suffix}`, accessOf(file))
      if (value === undefined) declared.error(`${key}${suffix} is not a regular file`)
      else
        plan.secrets.push({ name: `${key}${suffix.replaceAll(/[^\w.-]/g, '-')}`, value, options })
    }
  }
}

const secretOptions = (target: string, { uid, gid, mode }: FileAccess): string =>
  joinFields([
    `target=${target}`,
    `uid=${uid}`,
    `gid=${gid}`,
    `mode=${mode.toString(8).padStart(4, '0')}`,
  ])

/** Each file of a directory becomes a secret. The keys are the paths within the directory, or '' for a single file. */
function secretFilesOf(
  computer: LocalComputer,
  content: Content,
  declared: Field,
): ReadonlyMap<string, Content> {
  if (content.kind === 'text' || computer.kindOf(content.path) !== 'directory')
    return new Map([['', content]])
  const files = new Map<string, Content>()
  const suffixes = ['']
  for (const suffix of suffixes) {
    const path = `${content.path}${suffix}`
    const kind = computer.kindOf(path)
    if (kind === 'file') files.set(suffix, { kind: 'path', path })
    if (kind !== 'directory') continue
    const names = computer.list(path).toSorted()
    if (suffixes.length + names.length > secretsPerUnitMax) {
      declared.error(
        `a directory that is a secret must have fewer than ${secretsPerUnitMax} entries`,
      )
      return new Map()
    }
    suffixes.push(...names.map((name) => `${suffix}/${name}`))
  }
  if (files.size === 0) declared.error('the directory has no files')
  return files
}

/** The value of the secret that `use` names, or its name in the cluster if it is external. Undefined after an error. */
export function readSecret(context: ServiceContext, use: Field): Uint8Array | string | undefined {
  const { project } = context
  const key = use.text() ?? ''
  const declared = declarationOf(context, 'secrets', key, use)
  if (declared === undefined) return undefined
  const { name, isExternal } = declaredName(project.name, key, declared)
  const content = contentOf(context, declared, isExternal)
  if (isExternal) return name
  if (content === undefined) return undefined
  return bytesOf(project.computer, content) ?? declared.error('a login must be one file')
}

const defaultAccess: FileAccess = { mode: 0o444, uid: 0, gid: 0 }

type WrittenAccess = { readonly [key in keyof FileAccess]?: number | undefined }

function writtenAccessOf(item: Field): WrittenAccess {
  if (!item.isMapping) return {}
  const uid = item.get('uid').count()
  const gid = item.get('gid').count()
  const mode = item.get('mode').mode()
  item.rejectOtherKeys()
  return { uid, gid, mode }
}

/**
 * Docker Compose mounts the file itself, and Swarm ignores its permissions. If everybody may read it, its owner and its
 * write bits make no difference on a read-only mount. They are left out, so that the service does not restart when
 * another user deploys it. A script always stays executable, unless it has a `mode`.
 */
function chooseAccess(written: WrittenAccess, own: FileAccess, isSwarm: boolean): FileAccess {
  const { uid, gid, mode } = written
  if ((uid ?? gid ?? mode) === undefined && !isSwarm && !(own.mode & 0o004)) return own
  return {
    mode: (mode ?? (own.mode & 0o111 ? 0o555 : 0o444)) & 0o777,
    uid: uid ?? 0,
    gid: gid ?? 0,
  }
}

type Content = { kind: 'path'; path: string } | { kind: 'text'; text: string }

const bytesOf = (computer: LocalComputer, content: Content): Uint8Array | undefined =>
  content.kind === 'text' ? utf8(content.text) : computer.read(content.path)

/** Only Swarm fills in templates. They change nothing in a text without `{{`. */
function refuseTemplates(computer: LocalComputer, driver: Field, content?: Content): void {
  const bytes = driver.isSet && content !== undefined ? bytesOf(computer, content) : undefined
  if (bytes === undefined || fromUtf8(bytes).includes('{{'))
    driver.rejectIfSet('templates are not filled in. Use "content" with variables')
}

function contentOf(
  { project }: ServiceContext,
  declared: Field,
  isExternal: boolean,
): Content | undefined {
  const [file, variable, text] = ['file', 'environment', 'content'].map((key) =>
    declared.get(key).text(),
  )
  declared.get('labels').warnIfSet('configs and secrets have no labels')
  for (const key of ['driver', 'driver_opts'])
    declared.get(key).rejectIfSet('use file, environment or content')
  // `refuseTemplates` reads this key.
  declared.get('template_driver')
  declared.rejectOtherKeys()
  if (isExternal) return undefined
  if (text !== undefined) return { kind: 'text', text }
  if (variable !== undefined) {
    const value = lookupAt(project, declared.get('environment').at)(variable)
    return value === undefined
      ? declared.error(`the variable ${variable} is not set`)
      : { kind: 'text', text: value }
  }
  if (file === undefined) return declared.error('expected file, environment, content or external')
  if (file === nullDevice) return { kind: 'text', text: '' }
  if (
    lacksFiles(project.computer, declared.get('file'), 'Use "content", "environment" or "external"')
  )
    return undefined
  const path = resolveWithHome(project.computer.homeDirectory, declared.at.directory, file)
  return project.computer.kindOf(path) === undefined
    ? declared.error(`the file ${file} does not exist`)
    : { kind: 'path', path }
}
