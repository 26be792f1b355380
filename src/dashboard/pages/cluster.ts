/** The home page. It answers "is everything all right?" in its first line, and then shows where to look. */
import { type ComponentChild, h } from 'preact'
import { useMemo } from 'preact/hooks'
import type { AlertItem, ClusterPage, Health, MachineTile } from '../../node/api/dashboard/views.ts'
import type { PageChrome, Paged } from '../../node/api/dashboard/views.ts'
import { countText, numberText, sizeText, sumOf, urlOf } from '../format.ts'
import { graphsCard } from '../graphs.ts'
import { type Markup, tags } from '../html.ts'
import { age, card, countsText, empty, eventList, join, mark, meter } from '../parts.ts'
import { loadText, mayAct, note, shownProse, unitSquares } from '../parts.ts'
import { SilenceForm, silenceList } from '../silences.ts'
import { serviceTable } from './applications.ts'
import { jobTable } from './jobs.ts'

const { a, b, code, div, h1, h3, header, i, li, p, section, span, ul } = tags

/** Up to this many machines are drawn with their names and meters. A larger cluster gets small tiles. */
const machineCardsMax = 60
const machineWords = {
  good: 'ready',
  waiting: 'with a problem',
  bad: 'lost',
  off: 'off or draining',
}

type Details = NonNullable<ClusterPage['details']>

export function clusterPage(page: ClusterPage, frame: PageChrome): Markup {
  const [health, verdict] = verdictOf(page, frame)
  const { details } = page
  return join(
    header({ class: 'verdict' }, h1(mark(health), verdict), numbersOf(page, frame)),
    details === undefined
      ? empty('The details of this cluster are not public. Sign in to see them.')
      : detailsOf(details, sumOf(page.machines), frame),
  )
}

function verdictOf(
  { machines, units, firing, details }: ClusterPage,
  frame: PageChrome,
): [Health, string] {
  if (frame.staleForS !== null) return ['bad', 'This node has no quorum']
  if (frame.isCounting) return ['off', 'Counting the units…']
  const is = (count: number, noun: string, state: string): string[] =>
    count === 0 ? [] : [`${countText(count, noun)} ${count === 1 ? 'is' : 'are'} ${state}`]
  const failures = [
    ...is(details?.hostsDown ?? 0, 'host name', 'down'),
    ...is(machines.bad, 'machine', 'lost'),
    ...is(units.bad, 'unit', 'failing'),
  ]
  if (failures.length > 0) return ['bad', failures.join(', ')]
  const [problem] = [
    ...is(details?.stuck ?? 0, 'service', 'paused or blocked'),
    ...is(details?.stalled ?? 0, 'service', 'stalled'),
    ...is(details?.alerts.items[0]?.health === 'bad' ? firing : 0, 'alert', 'firing'),
  ]
  if (problem !== undefined) return ['bad', problem]
  const [warning] = [
    ...is(firing, 'alert', 'firing'),
    ...is(machines.waiting, 'machine', 'not healthy'),
    ...is(units.waiting, 'unit', 'waiting'),
  ]
  const healthy = frame.isLimited ? 'Your units are healthy' : 'The cluster is healthy'
  return warning === undefined ? ['good', healthy] : ['waiting', warning]
}

function numbersOf(
  { machines, units, voters, store, details }: ClusterPage,
  { isLimited, isCounting }: PageChrome,
): Markup {
  const number = (href: string, title: string, value: ComponentChild, remark: string): Markup =>
    li(a({ href }, span(title), b({}, value), span(remark)))
  const part = (some: number, all: number): Markup =>
    join(numberText(some), span({ class: 'of' }, ` / ${numberText(all)}`))
  // An alert may know more than the counts, or be a few seconds behind them.
  const alerted = (subject: AlertItem['about']): string | undefined =>
    details?.alerts.items.some(({ about, health }) => about === subject && health !== 'off')
      ? 'see the alert'
      : undefined
  const machinesNote =
    countsText({ ...machines, good: 0 }, machineWords) || alerted('machine') || 'all ready'
  const unitsNote =
    countsText({ ...units, good: 0 }) ||
    alerted('unit') ||
    (units.good > 0 ? 'all running' : 'none yet')
  const leaderNote = voters.leader === null ? 'no leader' : `${voters.leader} leads`
  const machineCount = sumOf(machines)
  return ul(
    { class: 'numbers' },
    number(
      urlOf('machines'),
      'Machines',
      part(machineCount - machines.bad, machineCount),
      machinesNote,
    ),
    isCounting
      ? number(urlOf('applications'), 'Units', '…', 'counting')
      : number(urlOf('applications'), 'Units', part(units.good, sumOf(units)), unitsNote),
    !isLimited && number(urlOf('members'), 'Voters', part(voters.ready, voters.all), leaderNote),
    store &&
      number(urlOf('keys'), 'Store', sizeText(store.usedBytes), `of ${sizeText(store.quotaBytes)}`),
  )
}

function detailsOf(
  {
    alerts,
    silences,
    operations,
    racks,
    addresses,
    backups,
    jobs,
    applications,
    events,
    graphs,
  }: Details,
  machines: number,
  frame: PageChrome,
): Markup {
  const { isCounting } = frame
  const maySilence = mayAct(frame) && !frame.isLimited
  const isDense = machines > machineCardsMax
  return join(
    alerts.total > 0 && alertList(alerts, maySilence),
    silences.total > 0 && silenceList(silences, maySilence),
    operations.total > 0 && operationCard(operations),
    card(
      'Applications',
      applications.pages > 1 &&
        a({ href: urlOf('applications') }, `All ${numberText(applications.total)}`),
      applications.total === 0
        ? empty(
            isCounting
              ? 'Counting…'
              : join('No applications yet. Start one with ', code('jangada compose up'), '.'),
          )
        : serviceTable(applications.items),
    ),
    jobs.total > 0 &&
      card(
        'Running jobs',
        a({ href: urlOf('jobs') }, jobs.pages > 1 ? `All ${numberText(jobs.total)}` : 'All jobs'),
        jobTable(jobs.items),
      ),
    card(
      'Machines',
      isDense ? tileLegend() : a({ href: urlOf('machines') }, 'As a list'),
      div(
        { class: isDense ? 'racks dense' : 'racks' },
        racks.map((rack) => h(Rack, { key: rack.name, rack, isDense })),
      ),
      addresses.map(({ address, holder }) =>
        p(
          { key: address, class: 'note' },
          'Floating address ',
          code(address),
          ` on ${holder ?? 'no machine'}`,
        ),
      ),
    ),
    backups.length > 0 &&
      card('Backups', code('jangada backup ls'), ul({ class: 'reasons' }, backups.map(backupLine))),
    graphsCard(graphs),
    card('Events', a({ href: urlOf('events') }, 'All events'), eventList(events)),
  )
}

const operationCard = ({ items }: Details['operations']): Markup =>
  card(
    'In progress',
    code('jangada status'),
    ul(
      { class: 'reasons' },
      items.map(({ title, sinceMs, isStalled }) =>
        li(
          span({ class: 'status' }, mark(isStalled ? 'bad' : 'waiting')),
          join(
            title.replace(/^t/, 'T'),
            ' began ',
            age(sinceMs, ' ago'),
            isStalled ? ', and makes no progress.' : '.',
          ),
        ),
      ),
    ),
  )

function backupLine({ startedMs, verifiedMs, hasFailed }: Details['backups'][number]): Markup {
  const when = (atMs: number | null) => (atMs === null ? 'never' : age(atMs, ' ago'))
  const health = verifiedMs === null ? 'waiting' : 'good'
  return li(
    span({ class: 'status' }, mark(hasFailed ? 'bad' : health)),
    join('Last backup: ', when(startedMs), '. Verified: ', when(verifiedMs), '.'),
    hasFailed && b({ class: 'note' }, 'A backup, its verification or its cleanup has failed.'),
  )
}

const alertList = ({ items, total }: Paged<AlertItem>, maySilence: boolean): Markup =>
  section(
    { class: 'alerts', 'aria-label': 'Alerts' },
    items.map((alert) => {
      const { health, message, remedy, sinceMs, isSilenced, matchers } = alert
      return div(
        { key: `${matchers.rule} ${message}`, class: `banner ${isSilenced ? 'off' : health}` },
        mark(health),
        health === 'off'
          ? p(b('Recovered'), note(`the alert "${message}" ends in about a minute`))
          : p(b(shownProse(message)), isSilenced && ' (silenced)', note(remedy)),
        health !== 'off' && age(sinceMs, ' ago'),
        maySilence && health !== 'off' && !isSilenced && h(SilenceForm, { alert }),
      )
    }),
    total > items.length &&
      p(
        { class: 'note' },
        `${total - items.length} more alerts are firing: `,
        code('jangada alerts'),
      ),
  )

const tileLegend = (): Markup =>
  span(
    { class: 'legend' },
    span('idle', ...[0, 2, 4].map((load) => i({ class: `tile load-${load}` })), 'busy'),
    span(i({ class: 'tile waiting' }), 'problem'),
    span(i({ class: 'tile bad' }), 'lost'),
    span(i({ class: 'tile off' }), 'off or draining'),
  )

/**
 * The machines of one failure domain, drawn as a rack. Memoized: an update to one rack leaves the objects of the other
 * racks unchanged, so only that rack is re-rendered.
 */
function Rack({ rack, isDense }: { rack: Details['racks'][number]; isDense: boolean }): Markup {
  return useMemo(() => {
    const { name, slots } = rack
    const isWide = name === '' || slots.length > (isDense ? 120 : 20)
    return div(
      { class: isWide ? 'rack wide' : 'rack' },
      name !== '' && h3(a({ href: urlOf('machines', { filter: `failure-domain=${name}` }) }, name)),
      div({ class: 'slots' }, slots.map(isDense ? tile : machineCard)),
    )
  }, [rack, isDense])
}

const machineCard = ({
  id,
  name,
  health,
  state,
  role,
  cpu,
  memory,
  units,
  jobInstances,
}: MachineTile): Markup =>
  a(
    { key: id, class: `machine-card ${health}`, href: urlOf('machine', { name: id }) },
    span(
      { class: 'name' },
      mark(health),
      b(name),
      span(health === 'good' ? role.replace('worker', '') : state),
    ),
    unitSquares(units, jobInstances),
    meter('CPU', cpu),
    meter('Memory', memory),
  )

/**
 * The Tab key stops only at tiles with a problem. Keyboard users reach the other machines through the list of machines.
 */
function tile({ id, name, health, state, cpu, memory, units, jobInstances }: MachineTile): Markup {
  const load = Math.min(4, Math.floor(Math.max(cpu ?? 0, memory ?? 0) / 20))
  const isGood = health === 'good' && units.bad === 0
  const usage = cpu === null ? '' : `, CPU ${cpu}%, memory ${memory}%`
  return a({
    key: id,
    class: isGood ? `tile load-${load}` : `tile ${health === 'good' ? 'waiting' : health}`,
    href: `/machine?name=${id}`,
    title: `${name}: ${state}${usage}, ${loadText(units, jobInstances)}`,
    ...(isGood && { tabIndex: -1 }),
  })
}
