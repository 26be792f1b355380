/**
 * The machine's side of an upgrade: it fetches the new binary, replaces the running binary,
 * and restarts its node. The containers keep running meanwhile. The leader repeats its request until the machine
 * has the release or has failed, so a lost response, a restart or a new leader changes nothing.
 */
import { describeError, JangadaError } from '../../base/errors.ts'
import { clusterSettings } from '../../core/records/keyspace.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Disk } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'
import type { ProgramManager } from '../../ports/host/program.ts'
import type { Transfers } from '../blobs/transfers.ts'
import { readRecord } from '../cluster-state/record-access.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { failureText } from './failure-text.ts'
import { upgradeBinaryCall, type UpgradeRequest, type UpgradeResponse } from './messages.ts'
import { readTrial, writeTrial } from './trial.ts'

const confirmRetryMs = 100

export interface MachineUpgradeOptions {
  readonly program: ProgramManager
  readonly disk: Disk
  readonly bootId: string
  readonly store: Pick<StoreAccess, 'range'>
  readonly transfers: Pick<Transfers, 'serve' | 'download' | 'openOwn'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

interface Work {
  readonly sha256: string
  readonly attempt: number
  /** Set when the work has failed. */
  failure?: string
}

export class MachineUpgrade {
  readonly #options: MachineUpgradeOptions
  #work: Work | undefined

  constructor(options: MachineUpgradeOptions) {
    this.#options = options
    options.transfers.serve('binary', {
      open: async (sha256, offset) =>
        (await options.program.find(sha256))?.read(offset) ??
        // A node keeps the binaries of other architectures among its boot files.
        options.transfers.openOwn({ kind: 'boot-file', sha256 }, offset),
    })
  }

  handlers(): readonly Handler[] {
    return [handle(upgradeBinaryCall, (request) => this.handle(request))]
  }

  async handle(request: UpgradeRequest): Promise<UpgradeResponse> {
    const { sha256, attempt } = request
    const { program, disk, bootId } = this.#options
    const trial = await readTrial(disk)
    const isRunning = (await program.running()).sha256 === sha256
    const isSame = (other: { readonly sha256: string; readonly attempt: number }): boolean =>
      other.sha256 === sha256 && other.attempt === attempt
    // The trial file (`trial.ts`) records the last replacement of the binary. On a netbooted machine that file survives
    // a reboot, but the new binary does not, even if it was confirmed. The binary must then be installed again.
    const isLostByReboot = trial?.state === 'confirmed' && trial.bootId !== bootId
    const wasInstalled = trial !== undefined && isSame(trial) && !isLostByReboot
    // No matter why the new node exited, the same attempt must not install the binary a second time.
    if (this.#work === undefined && !isRunning && wasInstalled) {
      const reason = 'the new node did not work in time, so this machine runs the earlier one again'
      return { state: 'failed', reason }
    }
    // The new binary is still on trial. A healthy node ends the trial promptly, in `confirm`.
    if (this.#work === undefined && trial?.state === 'trial')
      return { state: 'working', reason: '' }
    // Do not report `done` while this node is still copying a different binary, because it will restart into that one.
    const isReplacing = this.#work !== undefined && this.#work.failure === undefined
    if (isRunning && !isReplacing) return { state: 'done', reason: '' }
    const isRetryAfterFailure = this.#work?.failure !== undefined && !isSame(this.#work)
    if (this.#work === undefined || isRetryAfterFailure) {
      this.#work = { sha256, attempt }
      void this.#replace(request, this.#work)
    }
    const { failure } = this.#work
    return failure === undefined
      ? { state: 'working', reason: '' }
      : { state: 'failed', reason: failure }
  }

  /** Ends the trial of a new binary as soon as this node works with the cluster. */
  start(): void {
    void this.#confirm()
  }

  async #confirm(): Promise<void> {
    const { disk, store, clock, log, signal } = this.#options
    while (!signal.aborted) {
      try {
        const trial = await readTrial(disk)
        if (trial?.state !== 'trial') return
        await readRecord(store, clusterSettings, 'cluster')
        await writeTrial(disk, { ...trial, state: 'confirmed' })
        log.info('this node works after the replacement of its binary')
        return
      } catch (error) {
        log.debug('cannot confirm the new binary yet', { cause: describeError(error) })
        await sleep(clock, confirmRetryMs, signal)
      }
    }
  }

  async #replace(request: UpgradeRequest, work: Work): Promise<void> {
    const { program, disk, bootId, log } = this.#options
    const { sha256, size, attempt } = request
    try {
      await this.#stage(request)
      await writeTrial(disk, { v: 1, sha256, attempt, state: 'trial', bootId })
      await program.activate()
      log.info('this node restarts with another binary', { sha256, size })
      program.restart()
    } catch (error) {
      work.failure = failureText(error)
      log.warn('cannot replace the binary of this node', { cause: work.failure })
    }
  }

  async #stage({ sha256, size, sources }: UpgradeRequest): Promise<void> {
    const { program, transfers, signal } = this.#options
    const stored = await program.find(sha256)
    if (stored !== undefined) {
      await program.stage(stored.read(0), stored)
      return
    }
    await transfers.download({ kind: 'binary', sha256, sources, signal, missingError }, (read) =>
      program.stage(read(0), { sha256, size }),
    )
  }
}

const missingError = (): JangadaError =>
  new JangadaError('JGD_ASSET_MISSING', 'no machine that runs has the binary of this release', {
    hint: 'start the upgrade again with the file',
  })
