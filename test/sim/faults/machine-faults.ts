/** Faults of processes, power, engines and clocks. */
import type { SimulatedMachine } from '../machine.ts'
import { pulledImage } from '../actors/unit-files.ts'
import { type FaultTools, secondMs } from './tools.ts'

const hourMs = 3_600_000
const yearMs = 365 * 24 * hourMs
/** A clock runs up to 0.9 % too fast or too slow. Fencing tolerates 1 % for each clock. */
const driftMax = 0.009

export const machineFaults = {
  'process crash': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (machine.process === undefined) return false
    tools.log(machine, 'its process is killed')
    machine.crash()
    tools.healWithin(5 * secondMs, () => machine.startIfStopped())
    return true
  },
  'power loss': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (!machine.hasPower) return false
    tools.log(machine, 'loses power')
    machine.losePower()
    restorePowerLater(tools, machine)
    return true
  },
  'process pause': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (machine.process === undefined || machine.isPaused) return false
    tools.log(machine, 'its process is paused')
    machine.pause()
    tools.healWithin(4 * secondMs, () => machine.resume())
    return true
  },
  'engine down': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (!machine.hasPower) return false
    tools.log(machine, 'its container engine goes down')
    machine.engine.crash()
    tools.healWithin(6 * secondMs, () => {
      if (machine.hasPower) machine.engine.restart()
    })
    return true
  },
  /**
   * The engine hangs, in a random `HangMode`. A simulation ends before the agent would restart a deadlocked engine,
   * so this fault restarts the engine itself.
   */
  'hanging engine': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (!machine.hasPower) return false
    const what = tools.random.pick(['changes', 'always', 'deadlock'] as const)
    tools.log(machine, `its container engine hangs (${what})`)
    machine.engine.hang(what)
    tools.healWithin(30 * secondMs, () => {
      const isRestarted = what === 'deadlock' && machine.hasPower
      tools.log(machine, `its container engine ${isRestarted ? 'is restarted' : 'continues'}`)
      if (isRestarted) void machine.engine.restartEngine()
      else machine.engine.resume()
    })
    return true
  },
  /** The engine's disk has no inodes left, so images cannot be unpacked. The agent's disk is not affected. */
  'engine without inodes': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    const { imageStore } = machine.engine
    tools.log(machine, 'its engine has no inodes left')
    imageStore.otherInodes = imageStore.totalInodes
    tools.healWithin(20 * secondMs, () => {
      imageStore.otherInodes = 0
    })
    return true
  },
  /** The registry has a newer image, but every pull of it stalls. */
  'stalled pulls': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    const { engine } = machine
    tools.log(machine, 'its pulls stall')
    engine.publish(pulledImage)
    engine.stallPulls(pulledImage)
    tools.healWithin(20 * secondMs, () => {
      tools.log(machine, 'its pulls continue')
      engine.resumePulls()
    })
    return true
  },
  'container killed': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    const { running } = machine.engine
    if (running.length === 0) return false
    const { id, name } = tools.random.pick(running)
    tools.log(machine, `container ${name} is killed`)
    machine.engine.killContainer(id)
    return true
  },
  'clock step': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    const byMs = Math.round((2 * tools.random.fraction() - 1) * hourMs)
    tools.log(machine, `its clock is stepped by ${byMs} ms`)
    machine.stepWallClock(byMs)
    return true
  },
  /**
   * Either a machine without a battery-backed clock starts in 1970, or the clock is a year ahead. In both cases
   * the date is corrected later.
   */
  'wrong date': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    if (!machine.hasPower || machine.wallMs < yearMs) return false
    const isReset = tools.random.chance(0.5)
    const byMs = isReset ? -machine.wallMs : yearMs
    tools.log(machine, isReset ? 'loses power, and starts in 1970' : 'its clock is a year ahead')
    if (isReset) {
      machine.losePower()
      restorePowerLater(tools, machine)
    }
    machine.stepWallClock(byMs)
    tools.healWithin(20 * secondMs, () => {
      tools.log(machine, 'its clock is corrected')
      machine.stepWallClock(-byMs)
    })
    return true
  },
  'clock drift': (tools: FaultTools, machine: SimulatedMachine): boolean => {
    const rate = 1 + (2 * tools.random.fraction() - 1) * driftMax
    tools.log(machine, `its clock runs at ${rate.toFixed(4)}`)
    machine.setClockRate(rate)
    tools.healWithin(20 * secondMs, () => machine.setClockRate(machine.spec.clockRate))
    return true
  },
} as const

export function restorePowerLater(tools: FaultTools, machine: SimulatedMachine): void {
  tools.healWithin(8 * secondMs, () => {
    if (machine.hasPower) return
    tools.log(machine, 'has power again')
    machine.restorePower()
  })
}
