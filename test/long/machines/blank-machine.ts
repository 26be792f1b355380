/** A virtual machine without an operating system, like those of `jangada-rack`, but on a separate LAN. */
import { once } from 'node:events'
import { qemuArguments } from '../../../rack/blank.ts'
import { start, type Lan } from './lan.ts'

export interface BlankMachineOptions {
  /** The name of the machine's port on the LAN is `p-NAME`. */
  readonly name: string
  readonly mac: string
  readonly uuid: string
  /** The file with the output of firmware, kernel and agent. */
  readonly consoleFile: string
}

export interface BlankMachine {
  powerOff(): Promise<void>
}

export function startBlankMachine(lan: Lan, options: BlankMachineOptions): BlankMachine {
  const { consoleFile, ...identity } = options
  const machine = { kind: 'blank', memoryMb: 1024, cpus: 2, ...identity } as const
  const qemu = start(
    [...lan.commandPrefix, ...qemuArguments(machine, consoleFile)],
    ['ignore', 'ignore', 'inherit'],
  )
  const ended = once(qemu, 'exit')
  return {
    powerOff: async () => {
      qemu.kill('SIGKILL')
      await ended
    },
  }
}
