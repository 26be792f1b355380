/** The processor architectures that Jangada runs on, with the names that Debian, Go and OCI images give them. */

export const architectures = ['amd64', 'arm64'] as const
export type Architecture = (typeof architectures)[number]

/** The other names: those of `uname -m`, which Docker and GRUB also use, and that of Node.js. */
const aliases: Readonly<Record<Architecture, readonly string[]>> = {
  amd64: ['x86_64', 'x86-64', 'x64'],
  arm64: ['aarch64'],
}

/** Reads a name in any of the usual spellings. Undefined for another architecture. */
export const parseArchitecture = (name: string): Architecture | undefined =>
  architectures.find((each) => each === name || aliases[each].includes(name))

/** Reads a platform of Docker, such as `linux/arm64/v8` or `amd64`, without its variant. Undefined for another platform. */
export const parsePlatform = (platform: string): Architecture | undefined =>
  parseArchitecture(platform.toLowerCase().replace(/^linux\/|\/v?\d[\d.]*$/g, ''))

/** The name of a release's file or a stored image for an architecture: `NAME` for amd64, and `NAME-arm64`. */
export const withArchitecture = (name: string, architecture: Architecture): string =>
  architecture === 'amd64' ? name : `${name}-${architecture}`
