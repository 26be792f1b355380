/**
 * Stops the units of this machine before it reboots or switches off. With live-restore, the containers keep running
 * when the engine stops, so the shutdown would kill them.
 */
import { type Clock, pollUntil, sleep } from '../../ports/clock.ts'
import type { Agent } from './agent.ts'

const stopCheckMs = 100
/**
 * The time limit for stopping the units. It is shorter than the leader's timeouts, so that the machine does not shut
 * down after the leader has given up.
 */
export const stopMsMax = 10 * 60_000
/** The time limit for the shutdown itself. If the node is still running after that, the units start again. */
const shutdownMsMax = 5 * 60_000

export type StoppableAgent = Pick<
  Agent,
  'stopUnits' | 'startUnits' | 'unstoppedUnits' | 'sendLastRounds' | 'handOverAddresses'
>

interface Context {
  readonly clock: Clock
  /** Aborts when the node stops. */
  readonly signal: AbortSignal
}

/**
 * Stops the units, and then calls `shutDown`, which begins the machine's shutdown. Resolves when the node stops. After
 * any failure, starts the units again and rejects.
 */
export async function stopUnitsAndShutDown(
  context: Context,
  agent: StoppableAgent,
  shutDown: () => Promise<void>,
): Promise<void> {
  const { clock, signal } = context
  try {
    await stopUnits(context, agent)
    if (signal.aborted) return
    await shutDown()
    await sleep(clock, shutdownMsMax, signal)
    if (!signal.aborted) throw new Error('the machine does not shut down')
  } catch (error) {
    agent.startUnits()
    throw error
  }
}

/**
 * Resolves when the units have stopped, the floating addresses have moved and the standbys of the volumes have got a last
 * round, or when the node stops. Rejects if a unit still runs after `stopMsMax`. `volumes`: see `Agent.stopUnits`.
 */
export async function stopUnits(
  context: Context,
  agent: StoppableAgent,
  volumes?: readonly string[],
): Promise<void> {
  agent.stopUnits(volumes)
  const areStopped = () => agent.unstoppedUnits().length === 0
  await pollUntil(context, areStopped, { everyMs: stopCheckMs, msMax: stopMsMax })
  if (context.signal.aborted) return
  const [unit] = agent.unstoppedUnits()
  // systemd shuts the machine down even if a unit still runs. The addresses move only now, because their next holder
  // would not know the open connections of a stopping container, and would send them to another one.
  await Promise.all([agent.handOverAddresses(), agent.sendLastRounds()])
  if (unit !== undefined)
    throw new Error(`${unit} has not stopped after ${stopMsMax / 60_000} minutes`)
}
