/**
 * The connection of an agent's process to the engine of its machine. The engine executes each request even if
 * the process ends. A paused process receives the response when it resumes.
 */
import type { ContainerFacts } from '../../../../src/base/units/engine-facts.ts'
import type { Containers } from '../../../../src/ports/engine/containers.ts'
import type { SimulatedEngine } from './engine.ts'

/** An agent's request to stop, signal or remove a running container. */
export interface ContainerStop {
  readonly container: ContainerFacts
  /** All other containers, of any unit, that were running at the time of the request. */
  readonly otherContainers: readonly ContainerFacts[]
}

export interface ConnectionOptions {
  readonly engine: SimulatedEngine
  /** Resolves when the process is not paused. Never resolves after the process has ended. */
  readonly untilRunning: () => Promise<void>
  readonly onStop: (stop: ContainerStop) => void
}

/** Holds responses back while the process is paused. */
function pausable(untilRunning: ConnectionOptions['untilRunning']) {
  const call = async <T>(response: Promise<T>): Promise<T> => {
    try {
      return await response
    } finally {
      await untilRunning()
    }
  }
  const stream = async function* <T>(items: AsyncIterable<T>): AsyncGenerator<T> {
    for await (const item of items) {
      await untilRunning()
      yield item
    }
    await untilRunning()
  }
  return { call, stream }
}

export function connectEngine({ engine, untilRunning, onStop }: ConnectionOptions): Containers {
  const { call, stream } = pausable(untilRunning)
  const reportStop = (id: string): void => {
    const container = engine.running.find((each) => each.id === id)
    if (container === undefined) return
    onStop({ container, otherContainers: engine.running.filter((each) => each.id !== id) })
  }
  return {
    info: () => call(engine.info()),
    instance: () => call(engine.instance()),
    probeEngine: () => call(engine.probeEngine()),
    restartEngine: () => call(engine.restartEngine()),
    list: (label, value) => call(engine.list(label, value)),
    events: (label, value, signal) => stream(engine.events(label, value, signal)),
    create: (name, spec) => call(engine.create(name, spec)),
    start: (id) => call(engine.start(id)),
    sendSignal: (id, signal) => {
      reportStop(id)
      return call(engine.sendSignal(id, signal))
    },
    stop: (id, signal, graceMs, abort) => {
      reportStop(id)
      return call(engine.stop(id, signal, graceMs, abort))
    },
    remove: (id) => {
      reportStop(id)
      return call(engine.remove(id))
    },
    removeStopped: (id) => call(engine.removeStopped(id)),
    rename: (id, name) => call(engine.rename(id, name)),
    volume: (name) => call(engine.volume(name)),
    usage: (ids) => call(engine.usage(ids)),
    imageId: (reference) => call(engine.imageId(reference)),
    imageNames: (reference) => call(engine.imageNames(reference)),
    resolveImage: (reference) => call(engine.resolveImage(reference)),
    pull: (reference, options) => call(engine.pull(reference, options)),
    images: () => call(engine.images()),
    tagImage: (id, name) => call(engine.tagImage(id, name)),
    removeImage: (id, names) => call(engine.removeImage(id, names)),
    diskSpace: () => call(engine.diskSpace()),
    attach: () => call(engine.attach()),
    exec: async (id, options, signal) => {
      const command = await call(engine.exec(id, options, signal))
      return {
        ...command,
        output: stream(command.output),
        exitCode: () => call(command.exitCode()),
      }
    },
    execDetached: () => call(engine.execDetached()),
    logs: (id, options, signal) => stream(engine.logs(id, options, signal)),
    watchLogs: (id, listener, signal) =>
      call(engine.watchLogs(id, () => void untilRunning().then(listener), signal)),
  }
}
