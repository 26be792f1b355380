/**
 * Runs the interaction scripts of etcd-io/raft: they control the members of a Raft group message by message,
 * and compare the output with that of etcd.
 */
import { assertPresent } from '../../src/base/assert.ts'
import { utf8 } from '../../src/base/encoding/bytes.ts'
import { noMember, type Index, type MemberId, type Term } from '../../src/base/ids.ts'
import { emptyConfig, isVoter, memberIds } from '../../src/core/raft/config.ts'
import { describeProgress, describeRole } from '../../src/core/raft/describe.ts'
import { describeEntry } from './raft-text.ts'
import type {
  Entry,
  MemberChange,
  Message,
  ProposalId,
  RaftConfig,
} from '../../src/core/raft/types.ts'
import { raftOptions } from '../core/raft/options.ts'
import { changeOf, describeProto } from './raft-changes.ts'
import { stepsOf } from './raft-confchange.ts'
import { ScriptNode, type Ready } from './raft-node.ts'
import { type Level, levelOf, ScriptOutput } from './raft-output.ts'
import { describeWork, packetOf, Threads, type ThreadWork } from './raft-threads.ts'
import { responseKinds, ScriptWire } from './raft-wire.ts'
import { argOf, flagOf, UnknownCommand, valueOf, type Command } from './script.ts'

const unlimited = Number.MAX_SAFE_INTEGER
/** etcd's timers count ticks. Here a tick is a millisecond. */
const timers = { electionTimeoutMs: 3, voteRefusalMs: 3, heartbeatMs: 1 }

/** The output for a refused proposal. */
const droppedMessage = 'raft proposal dropped'

export class InteractionSuite {
  readonly #nodes: ScriptNode[] = []
  readonly #wire = new ScriptWire()
  readonly #output = new ScriptOutput()
  /** The append and apply threads of each node that has etcd's option `AsyncStorageWrites`. */
  readonly #threads = new Map<ScriptNode, Threads>()
  /**
   * Changes that were proposed in etcd's first format, `ConfChange`. They differ from `ConfChangeV2` only in the
   * printed name.
   */
  readonly #v1Changes = new WeakSet<MemberChange>()
  /**
   * The member change that was proposed last, as etcd prints it. etcd includes this text in its log line when it
   * ignores the change.
   */
  #proposedChange = ''
  #nextProposal = 1

  run(command: Command): string {
    const level = valueOf(command, 'log-level')
    return this.#output.of(
      () => this.#dispatch(command),
      level === undefined ? undefined : levelOf(level),
    )
  }

  #dispatch(command: Command): void {
    const handlers: Record<string, () => void> = {
      'log-level': () => {
        this.#output.level = levelOf(assertPresent(command.args[0], 'a level').key)
        this.#output.clear()
      },
      'add-nodes': () => this.#addNodes(command),
      campaign: () => this.#nodeOfFirstArg(command).raft.step({ kind: 'campaign' }),
      propose: () => this.#propose(command),
      'propose-conf-change': () => this.#proposeChange(command),
      stabilize: () => this.#stabilize(this.#namedNodes(command)),
      'process-ready': () => this.#processReady(this.#namedNodes(command)),
      'process-append-thread': () =>
        void this.#processThread(this.#namedNodes(command), 'append', false),
      'process-apply-thread': () =>
        void this.#processThread(this.#namedNodes(command), 'apply', false),
      'send-snapshot': () => this.#sendSnapshot(command),
      'deliver-msgs': () => this.#deliverMessages(command),
      'raft-state': () => this.#raftState(),
      'raft-log': () => this.#raftLog(this.#nodeOfFirstArg(command)),
      status: () => this.#status(this.#nodeOfFirstArg(command)),
      'tick-heartbeat': () => this.#nodeOfFirstArg(command).tick(1),
      'tick-election': () =>
        this.#nodeOfFirstArg(command).tick(this.#nodeOfFirstArg(command).electionTicks),
      'set-randomized-election-timeout': () => this.#setTimeout(command),
      'transfer-leadership': () => this.#transfer(command),
      'forget-leader': () => this.#nodeOfFirstArg(command).raft.step({ kind: 'forgetLeader' }),
      'report-unreachable': () => this.#reportUnreachable(command),
      compact: () => this.#compact(command),
    }
    const handler = handlers[command.name]
    if (handler === undefined) throw new UnknownCommand(command.name)
    handler()
  }

  // ---- output

  #print(text: string): void {
    this.#output.print(text)
  }

  #trace(level: Level, line: string): void {
    const fullLine = line.replace(
      'ignoring conf change at',
      `ignoring conf change ${this.#proposedChange}at`,
    )
    this.#output.trace(level, fullLine)
  }

  readonly #entryText = (entry: Entry): string => {
    const text = describeEntry(entry)
    const isV1 = entry.kind === 'config' && this.#v1Changes.has(entry.change)
    return isV1 ? text.replace('EntryConfChangeV2', 'EntryConfChange') : text
  }

  // ---- nodes

  #node(id: number): ScriptNode {
    return assertPresent(this.#nodes[id - 1], `node ${id}`)
  }

  /** The node whose number is the first argument of the command. */
  #nodeOfFirstArg(command: Command): ScriptNode {
    return this.#node(Number(assertPresent(command.args[0], 'a node').key))
  }

  /** The nodes whose numbers are in the command; all nodes if the command has no numbers. */
  #namedNodes(command: Command): readonly ScriptNode[] {
    const ids = command.args.filter((arg) => /^\d+$/.test(arg.key)).map((arg) => Number(arg.key))
    return ids.length === 0 ? this.#nodes : ids.map((id) => this.#node(id))
  }

  #addNodes(command: Command): void {
    const count = Number(assertPresent(command.args[0], 'a count').key)
    const list = (key: string): readonly MemberId[] =>
      (argOf(command, key) ?? []).map((id) => Number(id) as MemberId)
    const index = Number(valueOf(command, 'index') ?? 0) as Index
    const asynchronous = flagOf(command, 'async-storage-writes')
    for (let i = 0; i < count; i += 1) {
      const id = (this.#nodes.length + 1) as MemberId
      const config = { ...emptyConfig, voters: list('voters'), learners: list('learners') }
      const snapshot = { index, term: (index > 0 ? 1 : 0) as Term, config }
      const hardState = { term: 0 as Term, vote: 0 as MemberId, commit: 0 as Index }
      const restored = { hardState, snapshot, entries: [] }
      const options = { ...this.#options(command, id), applyBeforeDurable: !asynchronous }
      const node = new ScriptNode(options, restored)
      this.#nodes.push(node)
      if (asynchronous) this.#threads.set(node, new Threads(node, this.#entryText))
    }
  }

  #options(command: Command, id: MemberId): RaftConfig {
    const bound = (key: string): number => Number(valueOf(command, key) ?? unlimited)
    return raftOptions({
      id,
      ...timers,
      preVote: flagOf(command, 'prevote'),
      checkQuorum: flagOf(command, 'checkquorum'),
      readOnly: valueOf(command, 'read-only') === 'lease-based' ? 'leaseBased' : 'safe',
      stepDownOnRemoval: flagOf(command, 'step-down-on-removal'),
      disableMemberChangeValidation: flagOf(command, 'disable-conf-change-validation'),
      maxEntryBytes: unlimited,
      maxAppendBytes: unlimited,
      maxUncommittedBytes: unlimited,
      maxInflightBytes: unlimited,
      maxInflightMessages: bound('inflight'),
      maxApplyingBytes: bound('max-committed-size-per-ready'),
      trace: (level, line) => this.#trace(level, line),
    })
  }

  #setTimeout(command: Command): void {
    const node = this.#nodeOfFirstArg(command)
    // The core chooses a new election timeout only when the timers change. So change them, and then change them back.
    node.raft.step({ kind: 'setTimers', ...timers, electionTimeoutMs: 4 })
    node.timeout.next = Number(valueOf(command, 'timeout'))
    node.raft.step({ kind: 'setTimers', ...timers })
  }

  #transfer(command: Command): void {
    const to = Number(valueOf(command, 'to')) as MemberId
    this.#node(Number(valueOf(command, 'from'))).raft.step({ kind: 'transfer', to })
  }

  #reportUnreachable(command: Command): void {
    const id = Number(assertPresent(command.args[1], 'the unreachable node').key) as MemberId
    this.#nodeOfFirstArg(command).raft.step({ kind: 'unreachable', id })
  }

  /** Sends a snapshot even if the leader would not send one. */
  #sendSnapshot(command: Command): void {
    const { id: from, raft } = this.#nodeOfFirstArg(command)
    const to = Number(assertPresent(command.args[1], 'a recipient').key) as MemberId
    const { term } = raft.status()
    const { snapshot } = raft
    const session = this.#wire.session(from, to)
    const message = { kind: 'snapshot', from, to, term, session, snapshot } as const
    const packet = packetOf(message, this.#entryText)
    this.#print(packet.text)
    this.#wire.transmit([packet])
  }

  // ---- proposals

  #proposalId(): ProposalId {
    this.#nextProposal += 1
    return this.#nextProposal as ProposalId
  }

  #propose(command: Command): void {
    this.#proposeData(this.#nodeOfFirstArg(command), command.args[1]?.key ?? '')
  }

  #proposeData(node: ScriptNode, word: string): void {
    const data = utf8(word)
    const entry = { kind: 'normal', index: 0 as Index, term: 0 as Term, data } as const
    if (this.#forwardToLeader(node, entry, (to) => this.#proposeData(to, word))) return
    if (!this.#tryAppend(node, data)) this.#print(droppedMessage)
  }

  #tryAppend(node: ScriptNode, data: Uint8Array): boolean {
    const before = node.raft.status().lastIndex
    node.raft.step({ kind: 'propose', proposals: [{ proposalId: this.#proposalId(), data }] })
    return node.raft.status().lastIndex > before
  }

  #proposeChange(command: Command): void {
    const isV1 = flagOf(command, 'v1')
    const steps = stepsOf(command.input)
    const transition = valueOf(command, 'transition') ?? 'auto'
    const change = changeOf(steps, isV1, transition)
    if (isV1) this.#v1Changes.add(change)
    this.#proposeMemberChange(
      this.#nodeOfFirstArg(command),
      change,
      `${describeProto(steps, transition)} `,
    )
  }

  /** `text`: the change as etcd prints it. */
  #proposeMemberChange(node: ScriptNode, change: MemberChange, text: string): void {
    const entry = { kind: 'config', index: 0 as Index, term: 0 as Term, change } as const
    if (this.#forwardToLeader(node, entry, (to) => this.#proposeMemberChange(to, change, text)))
      return
    this.#proposedChange = text
    const before = node.raft.status().lastIndex
    node.raft.step({ kind: 'changeMembers', proposalId: this.#proposalId(), change })
    if (node.raft.status().lastIndex > before) return
    // When a change is refused, etcd adds an empty entry to the log instead.
    if (!this.#tryAppend(node, utf8(''))) this.#print(droppedMessage)
  }

  /**
   * Forwards a proposal to the leader. etcd's Raft core forwards proposals itself, but Jangada's core leaves that to
   * its caller. `propose` is called with the leader's node when the message arrives. Returns false unless `node` is a
   * follower that knows its leader.
   */
  #forwardToLeader(node: ScriptNode, entry: Entry, propose: (to: ScriptNode) => void): boolean {
    const { role, leader } = node.raft.status()
    if (role !== 'follower' || leader === noMember) return false
    const text = `${node.id}->${leader} MsgProp Term:0 Log:0/0 Entries:[${this.#entryText(entry)}]`
    const onArrival = (): undefined => {
      propose(this.#node(leader))
    }
    node.forwarded.push({ to: leader, text, message: undefined, isLocal: false, onArrival })
    return true
  }

  // ---- batches and messages

  #processReady(nodes: readonly ScriptNode[]): void {
    for (const node of nodes) {
      const process = (): void => {
        if (!this.#processOne(node)) this.#print('<empty Ready>')
      }
      if (nodes.length > 1) this.#output.section(`> ${node.id} handling Ready`, process)
      else process()
    }
  }

  /**
   * Processes one `Ready` batch of the node, and prints `title` before it. Returns false when there is no
   * batch.
   */
  #processOne(node: ScriptNode, title?: string): boolean {
    const ready = node.takeReady()
    if (ready.empty && node.forwarded.length === 0) return false
    const process = (): void => {
      const threads = this.#threads.get(node)
      if (threads === undefined) this.#processSynchronously(node, ready)
      else this.#processWithThreads(node, threads, ready)
    }
    if (title === undefined) process()
    else this.#output.section(title, process)
    return true
  }

  #processSynchronously(node: ScriptNode, ready: Ready): void {
    const packets = [
      ...node.forwarded.splice(0),
      ...ready.messages.map((message) => packetOf(message, this.#entryText)),
    ]
    const texts = packets.map(({ text }) => text)
    this.#print(ready.describe(node.hardState, this.#entryText, texts))
    this.#wire.transmit(packets)
    node.execute(ready)
  }

  #processWithThreads(node: ScriptNode, threads: Threads, ready: Ready): void {
    const packets = [
      ...node.forwarded.splice(0),
      ...ready.immediate.map((message) => packetOf(message, this.#entryText)),
    ]
    const texts = [...packets.map(({ text }) => text), ...threads.enqueue(ready).map(describeWork)]
    this.#print(ready.describe(node.lastHardState, this.#entryText, texts))
    if (ready.append?.hardState !== undefined) node.lastHardState = ready.append.hardState
    this.#wire.transmit(packets)
  }

  /** Processes a thread's next work item, or its whole queue if `all` is true. */
  #processThread(nodes: readonly ScriptNode[], thread: 'append' | 'apply', all: boolean): boolean {
    let hasProgress = false
    for (const node of nodes) {
      const threads = this.#threads.get(node)
      const queue = (thread === 'append' ? threads?.appends : threads?.applies) ?? []
      if (all && queue.length === 0) continue
      hasProgress = true
      const process = (): void => {
        const itemCount = all ? queue.length : 1
        for (let done = 0; done < itemCount; done += 1) this.#processWork(queue.shift(), thread)
      }
      if (!all && nodes.length === 1) process()
      else this.#output.section(`> ${node.id} processing ${thread} thread`, process)
    }
    return hasProgress
  }

  #processWork(work: ThreadWork | undefined, thread: 'append' | 'apply'): void {
    if (work === undefined) {
      this.#print(`no ${thread} work to perform`)
      return
    }
    this.#print('Processing:')
    this.#print(work.text)
    work.perform()
    this.#print('Responses:')
    for (const response of work.responses) this.#print(response.text)
    this.#wire.transmit(work.responses)
  }

  #stabilize(nodes: readonly ScriptNode[]): void {
    for (let hasProgress = true; hasProgress;) {
      hasProgress = false
      for (const node of nodes) {
        if (this.#processOne(node, `> ${node.id} handling Ready`)) hasProgress = true
      }
      for (const node of nodes) {
        if (!this.#wire.hasFor(node.id)) continue
        this.#output.section(`> ${node.id} receiving messages`, () => this.#deliver(node.id, false))
        hasProgress = true
      }
      if (this.#processThread(nodes, 'append', true)) hasProgress = true
      if (this.#processThread(nodes, 'apply', true)) hasProgress = true
    }
  }

  /** Delivers or drops the messages to each recipient, in the order of the recipients in the command. */
  #deliverMessages(command: Command): void {
    const type = valueOf(command, 'type')
    const recipients = command.args.flatMap(({ key, values }) => {
      if (key === 'drop') return values.map((id) => ({ id: Number(id), drop: true }))
      return key === 'type' ? [] : [{ id: Number(key), drop: false }]
    })
    let delivered = 0
    for (const { id, drop } of recipients) {
      if (!Number.isSafeInteger(id)) throw new UnknownCommand(`deliver-msgs to ${id}`)
      delivered += this.#deliver(id as MemberId, drop, type)
    }
    if (delivered === 0) this.#print('no messages')
  }

  /** Returns the number of delivered or dropped messages. */
  #deliver(to: MemberId, drop: boolean, type?: string): number {
    const packets = this.#wire.remove(to, drop, type)
    for (const { text, message, onArrival } of packets) {
      this.#print(drop ? `dropped: ${text}` : text)
      if (drop) continue
      if (message !== undefined) this.#step(this.#node(to), message)
      const line = onArrival?.()
      if (line !== undefined) this.#trace('info', line)
    }
    return packets.length
  }

  #step(node: ScriptNode, message: Message): void {
    const known = memberIds(node.raft.status().config).includes(message.from)
    if (responseKinds.has(message.kind) && !known) {
      this.#print('raft: cannot step as peer not found')
      return
    }
    node.raft.step({ kind: 'receive', message, nowMs: node.nowMs })
  }

  // ---- state

  #raftState(): void {
    for (const { raft } of this.#nodes) {
      const { id, role, config, term, leader } = raft.status()
      const voter = isVoter(config, id) ? '(Voter)' : '(Non-Voter)'
      this.#print(`${id}: ${describeRole(role)} ${voter} Term:${term} Lead:${leader}`)
    }
  }

  #status(node: ScriptNode): void {
    for (const memberProgress of node.raft.status().progress) {
      this.#print(`${memberProgress.id}: ${describeProgress(memberProgress)}`)
    }
  }

  #raftLog({ entries, firstIndex }: ScriptNode): void {
    for (const entry of entries) this.#print(this.#entryText(entry))
    if (entries.length > 0) return
    this.#print(`log is empty: first index=${firstIndex}, last index=${firstIndex - 1}`)
  }

  #compact(command: Command): void {
    const node = this.#nodeOfFirstArg(command)
    node.compact(Number(assertPresent(command.args[1], 'an index').key) as Index)
    this.#raftLog(node)
  }
}
