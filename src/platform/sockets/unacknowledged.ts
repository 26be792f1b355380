/** Asks the kernel how much of a TCP connection's output the peer has not acknowledged. Node.js cannot do that. */
import type { Socket } from 'node:net'
import { loadKoffi } from '../koffi.ts'

/** Linux's value on x86-64 and ARM64. See tcp(7). */
const SIOCOUTQ = 0x5411

let ioctl: ((socket: number, request: number, result: Int32Array) => number) | undefined

/** The socket must be open. See `loadKoffi` for `codeDirectory`. */
export function unacknowledgedBytes(codeDirectory: string, socket: Socket): number {
  ioctl ??= loadKoffi(codeDirectory).load(null).func('int ioctl(int, unsigned long, void *)')
  const { fd } = Reflect.get(socket, '_handle') as { readonly fd: number }
  const bytes = new Int32Array(1)
  if (ioctl(fd, SIOCOUTQ, bytes) !== 0) throw new Error('cannot read the state of the connection')
  return bytes[0] ?? 0
}
