/** The pages about machines: the list, one machine, the Raft members, and the network boots. */
import { h } from 'preact'
import type {
  BootItem,
  BootsPage,
  PageChrome,
  MachinePage,
} from '../../node/api/dashboard/views.ts'
import type { MachinesPage, MembersPage } from '../../node/api/dashboard/views.ts'
import { admit, drain, undrain } from '../actions.ts'
import { countText, durationText, sizeText, sumOf } from '../format.ts'
import { graphsCard } from '../graphs.ts'
import { type Markup, tags } from '../html.ts'
import { ActionButton, age, card, countsText, empty, eventList, facts, Filter } from '../parts.ts'
import {
  heading,
  instanceTable,
  join,
  listTable,
  machineLink,
  mark,
  mayAct,
  meter,
  note,
} from '../parts.ts'
import { pager, prose, status, jobLink, unitSquares } from '../parts.ts'

const { a, b, code, div, li, ol, p, span } = tags

const labelList = (labels: readonly string[]): Markup | false =>
  labels.length > 0 && span({ class: 'labels' }, ...labels.map((text) => code(prose(text))))

export const machinesPage = ({ machines }: MachinesPage): Markup =>
  join(
    heading(
      'Machines',
      countText(machines.total, 'machine'),
      h(Filter, { hint: 'Name, address or label' }),
    ),
    div(
      { class: 'card' },
      machines.total === 0
        ? empty('No machine matches.')
        : listTable(machines.items, ({ id }) => id, [
            { title: 'Machine', cell: machineLink },
            { title: 'State', cell: ({ health, state }) => status(health, state) },
            { title: 'Role', style: 'optional', cell: ({ role }) => role },
            { title: 'CPU', cell: ({ cpu }) => meter('CPU', cpu) },
            { title: 'Memory', cell: ({ memory }) => meter('Memory', memory) },
            {
              title: 'Units',
              style: 'optional',
              cell: ({ units, jobInstances }) => unitSquares(units, jobInstances),
            },
            { title: 'Address', style: 'optional quiet', cell: ({ address }) => address },
            { title: 'Labels', style: 'optional', cell: ({ labels }) => labelList(labels) },
          ]),
      pager(machines),
    ),
  )

const jobCounts = (jobs: MachinePage['jobs']): Markup =>
  listTable(jobs, ({ name }) => name, [
    { title: 'Job', cell: ({ name }) => jobLink(name) },
    { title: 'Instances', style: 'number', cell: ({ instances }) => instances },
  ])

export function machinePage(page: MachinePage, frame: PageChrome): Markup {
  const { machine, isDraining, conditions, system, instances, events, graphs } = page
  const mayDrain = mayAct(frame) && !frame.isLimited
  return join(
    heading(
      machine.name,
      join(status(machine.health, machine.state), ` · ${machine.role} · ${machine.address}`),
      mayDrain && h(ActionButton, { action: isDraining ? undrain(machine) : drain(machine) }),
    ),
    conditions.map(({ type, text }) =>
      div({ class: 'banner waiting' }, mark('waiting'), p(b(type), note(text))),
    ),
    div(
      { class: 'card' },
      facts({
        CPU: join(meter('CPU', machine.cpu), system && ` of ${countText(system.cpus, 'core')}`),
        Memory: join(
          meter('Memory', machine.memory),
          system && ` of ${sizeText(system.memoryBytes)}`,
        ),
        'In this state': system && age(system.sinceMs),
        Architecture: system?.architecture,
        Version: system?.version,
        'Age of its system image': system?.imageDate && age(Date.parse(system.imageDate)),
        'Keeps its data': system && (system.hasDisk ? 'on a disk' : 'in memory'),
        Id: code(machine.id),
        Labels: labelList(machine.labels),
      }),
    ),
    graphsCard(graphs),
    div(
      { class: 'columns' },
      card(
        'Units',
        countsText(machine.units),
        sumOf(machine.units) === 0
          ? empty('No unit is placed here.')
          : instanceTable(instances, 'machine'),
      ),
      div(
        { class: 'stack' },
        page.jobs.length > 0 && card('Jobs', null, jobCounts(page.jobs)),
        card('Events', null, eventList(events)),
      ),
    ),
  )
}

export const membersPage = ({ term, summary, members }: MembersPage): Markup =>
  join(
    heading('Members', `Raft term ${term}${summary === '' ? '' : ` · ${summary}`}`),
    div(
      { class: 'card' },
      listTable(members, ({ id }) => String(id), [
        { title: 'Machine', cell: ({ machine }) => machineLink(machine) },
        { title: 'Role', cell: ({ role }) => (role === 'leader' ? b(role) : role) },
        { title: 'State', cell: ({ health, state }) => status(health, state) },
        summary !== '' && { title: 'Log', cell: ({ progress }) => progress },
        { title: 'Address', style: 'optional quiet', cell: ({ address }) => address },
        { title: 'Member id', style: 'optional number', cell: ({ id }) => id },
      ]),
    ),
  )

export const bootsPage = (
  { pending, boots, silentNodes }: BootsPage,
  { scope }: PageChrome,
): Markup =>
  join(
    heading('Boots', 'Machines that start over the network, and machines that ask to join'),
    silentNodes.length > 0 &&
      div(
        { class: 'banner waiting' },
        mark('waiting'),
        p(`The list may be incomplete: ${silentNodes.join(', ')} did not answer.`),
      ),
    pending !== undefined && pending.total > 0 && pendingCard(pending, scope === 'admin'),
    card(
      'Network boots',
      boots.total > 0 && countText(boots.total, 'machine'),
      boots.total === 0
        ? empty(
            join(
              'No machine is booting. ',
              a({ href: '/docs/boot.html' }, 'Boot machines over the network'),
              '.',
            ),
          )
        : listTable(boots.items, rowKeyOf, [
            { title: 'Machine', cell: ({ name, mac }) => join(name !== '' && p(name), code(mac)) },
            { title: 'Stage', cell: stageOf },
            { title: 'For', style: 'optional number', cell: ({ sinceMs }) => age(sinceMs) },
            { title: 'Progress', style: 'optional', cell: stagesOf },
          ]),
      pager(boots),
    ),
  )

/**
 * The key includes the name, because the MAC address is not unique: a machine that waits for admission could report
 * another machine's address.
 */
const rowKeyOf = ({ mac, name }: { mac: string; name: string }): string => `${mac} ${name}`

const pendingCard = (pending: NonNullable<BootsPage['pending']>, mayAdmit: boolean): Markup =>
  card(
    'Waiting for admission',
    countText(pending.total, 'machine'),
    listTable(pending.items, ({ id }) => id, [
      {
        title: 'Machine',
        cell: ({ name, isReplacement }) => `${name}${isReplacement ? ' (new key)' : ''}`,
      },
      { title: 'Address', style: 'optional quiet', cell: ({ address }) => address },
      { title: 'MAC address', style: 'optional', cell: ({ macs }) => labelList(macs.slice(0, 2)) },
      { title: 'Key', cell: ({ keyHash }) => code(`${keyHash.slice(0, 16)}…`) },
      { title: 'For', style: 'optional number', cell: ({ requestedMs }) => age(requestedMs) },
      mayAdmit && {
        title: 'Action',
        style: 'end',
        cell: (machine) =>
          h(ActionButton, { action: admit(machine), name: `Admit ${machine.name}` }),
      },
    ]),
  )

const stageOf = ({ health, stage, problem }: BootItem): Markup =>
  join(status(health, stage), note(problem))

const stagesOf = ({ stages }: BootItem): Markup =>
  ol(
    { class: 'stages' },
    stages.map(({ text, health, durationMs }) => {
      const title = durationMs === null ? text : `${text}: ${durationText(durationMs)}`
      return li({ class: health, title }, span({ class: 'hidden' }, title))
    }),
  )
