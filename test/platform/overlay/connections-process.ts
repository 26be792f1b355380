/** Runs in a network namespace as a node, a client or a server. Each line of input is a call in JSON, and gets one line. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import type { Destination, OverlayTables } from '../../../src/base/network/overlay.ts'
import { KernelOverlay } from '../../../src/platform/overlay/device.ts'

const overlay = new KernelOverlay(process.argv[2] ?? '')
const sockets = new Map<string, Socket>()
const heard = new Set<string>()

const calls = {
  apply: overlay.apply.bind(overlay),
  applyAfterRestart: (tables: OverlayTables) =>
    new KernelOverlay(process.argv[2] ?? '').apply(tables),
  applyNetworks: overlay.applyNetworks.bind(overlay),
  reset: overlay.resetConnections.bind(overlay),
  tryReset: (gone: readonly Destination[]) => overlay.resetConnections(gone, true).catch(String),
  check: overlay.checkConnections.bind(overlay),
  /** Answers only `ping`. */
  async listen(port: number) {
    const server = createServer((socket) => {
      socket.on('error', () => undefined)
      socket.on('data', (data) => String(data) === 'ping' && socket.write('pong'))
    })
    await once(server.listen(port), 'listening')
    createSocket('udp4', (text) => heard.add(String(text))).bind(port)
  },
  async connect(name: string, address: string, port: number) {
    sockets.set(
      name,
      connect(port, address).on('error', () => undefined),
    )
    return calls.ping(name)
  },
  async connectMany(count: number, address: string, port: number) {
    for (let at = 0; at < count; at += 1) await calls.connect(`one of many: ${at}`, address, port)
  },
  statesOfMany: (count: number): string[] => [
    ...new Set(Array.from({ length: count }, (_, at) => calls.state(`one of many: ${at}`))),
  ],
  async ping(name: string) {
    calls.write(name, 'ping')
    return String(await once(sockets.get(name)!, 'data'))
  },
  write: (name: string, text: string) => void sockets.get(name)!.write(text),
  state: (name: string) => {
    const error: NodeJS.ErrnoException | null = sockets.get(name)!.errored
    return error?.code ?? 'open'
  },
  /** Keeps sending from one port. */
  async sendDatagrams(address: string, port: number, fromPort = 0) {
    const socket = createSocket('udp4').bind(fromPort)
    const send = () =>
      new Promise((resolve) => socket.send(`${address}:${port}`, port, address, resolve))
    await send()
    setInterval(() => void send(), 50)
  },
  async sendOneDatagram(address: string, port: number, fromPort: number) {
    const socket = createSocket('udp4').bind(fromPort)
    await new Promise((resolve) => socket.send('last words', port, address, resolve))
    socket.close()
  },
  hasHeard: (text: string) => heard.has(text),
}
export type Calls = typeof calls

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...args] = JSON.parse(line) as [keyof Calls, ...unknown[]]
  const result: unknown = await Reflect.apply(calls[name], undefined, args)
  process.stdout.write(`${JSON.stringify(result ?? null)}\n`)
}
process.exit()
