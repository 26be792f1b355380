/**
 * Asks agents which of their job instances have ended. The leader does that before it moves or stops an instance on a
 * ready machine, because the instance's report may still be on its way: the machine's node may be restarting, or the
 * report may have gone to the previous leader. The leader does not ask about a row that finishes without a move or a
 * stop.
 */
import { describeError } from '../../../base/errors.ts'
import type { JobsContext } from './context.ts'

/** Each question may need a TLS handshake, and stopping a large job sends a question to every machine. */
const openQuestionsMax = 64
/** A lower limit for machines whose last question failed, so that silent machines cannot block the others. */
const openQuestionsMaxAfterFailure = 32
/** The shortest time from the end of a question to the next question to the same machine. */
const pauseMs = 200

interface Answer {
  readonly ended: ReadonlySet<string>
  /** Undefined if the agent cannot decide about any other instance, because its engine does not answer. */
  readonly undecided: ReadonlySet<string> | undefined
  /** When the answer arrived, on the monotonic clock. */
  readonly atMs: number
}

export class AgentAnswers {
  readonly #context: Pick<JobsContext, 'askAgent' | 'machine' | 'clock' | 'log'>
  /** The latest answer of each machine. */
  readonly #answers = new Map<string, Answer>()
  /** For each machine, the earliest monotonic time of the next question. Infinity while a question is open. */
  readonly #nextQuestionMs = new Map<string, number>()
  /** The machines whose latest question has failed. */
  readonly #silent = new Set<string>()
  #openQuestions = 0

  constructor(context: Pick<JobsContext, 'askAgent' | 'machine' | 'clock' | 'log'>) {
    this.#context = context
  }

  /**
   * Whether the instance with this hash has ended on the machine, according to an answer that has arrived since
   * `sinceMs` (monotonic). If there is no conclusive answer, this asks the agent and returns undefined, and the caller
   * must call again later.
   */
  hasEnded(machine: string, hash: string, sinceMs: number): boolean | undefined {
    const answer = this.#answers.get(machine)
    if (answer !== undefined && answer.atMs >= sinceMs) {
      if (answer.ended.has(hash)) return true
      const isDecided = answer.undecided ? !answer.undecided.has(hash) : this.#isEngineDown(machine)
      if (isDecided) return false
    }
    void this.#ask(machine)
    return undefined
  }

  /** The leader waits for a restarting engine, unless the machine has the condition `EngineReady=false`. */
  #isEngineDown(machine: string): boolean {
    const { conditions = [] } = this.#context.machine(machine) ?? {}
    return conditions.some(({ type }) => type === 'EngineReady')
  }

  /** Never rejects. */
  async #ask(machine: string): Promise<void> {
    const { askAgent, clock, log } = this.#context
    const limit = this.#silent.has(machine) ? openQuestionsMaxAfterFailure : openQuestionsMax
    if (this.#openQuestions >= limit) return
    if (clock.monotonicMs() < (this.#nextQuestionMs.get(machine) ?? -Infinity)) return
    this.#nextQuestionMs.set(machine, Infinity)
    this.#openQuestions += 1
    try {
      const { ended, undecided } = await askAgent(machine)
      this.#answers.set(machine, {
        ended: new Set(ended),
        undecided: undecided && new Set(undecided),
        atMs: clock.monotonicMs(),
      })
      this.#silent.delete(machine)
    } catch (error) {
      this.#silent.add(machine)
      log.debug('cannot ask an agent about its instances', { machine, cause: describeError(error) })
    }
    this.#openQuestions -= 1
    this.#nextQuestionMs.set(machine, clock.monotonicMs() + pauseMs)
  }
}
