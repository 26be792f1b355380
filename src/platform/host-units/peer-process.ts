/**
 * Finds the process at the other end of a Unix socket. Node.js cannot read SO_PEERCRED, so this calls `getsockopt`
 * through koffi, an FFI library.
 */
import type net from 'node:net'
import { loadKoffi } from '../koffi.ts'

/** Linux's values on x86-64 and ARM64. */
const linux = { SOL_SOCKET: 1, SO_PEERCRED: 17 } as const

type GetSockOpt = (
  socket: number,
  level: number,
  option: number,
  value: Int32Array,
  length: Uint32Array,
) => number
let getsockopt: GetSockOpt | undefined

/** Returns the pid, or throws. See `loadKoffi` for `codeDirectory`. */
export function peerProcessOf(codeDirectory: string, socket: net.Socket): number {
  getsockopt ??= loadKoffi(codeDirectory)
    .load(null)
    .func('int getsockopt(int, int, int, void *, void *)') as GetSockOpt
  const { fd } = Reflect.get(socket, '_handle') as { readonly fd: number }
  // `struct ucred`: the pid, the user and the group.
  const credentials = new Int32Array(3)
  const length = new Uint32Array([credentials.byteLength])
  const result = getsockopt(fd, linux.SOL_SOCKET, linux.SO_PEERCRED, credentials, length)
  const [pid = 0] = credentials
  if (result !== 0 || pid === 0) throw new Error('cannot identify the process of the client')
  return pid
}
