/** The list of applications, the page of a project, and the parts that the page of a service shares with it. */
import { h } from 'preact'
import { nameInProject } from '../../base/units/projects.ts'
import type { ApplicationsPage, PageChrome, ProjectPage } from '../../node/api/dashboard/views.ts'
import type { ServiceItem } from '../../node/api/dashboard/views.ts'
import { changeProject } from '../actions.ts'
import { countText, nameOf, numberText } from '../format.ts'
import { requestsCard } from '../graphs.ts'
import { historyCard } from '../history.ts'
import { type Markup, tags } from '../html.ts'
import { ActionButton, card, countsText, empty, eventList, Filter, heading } from '../parts.ts'
import { instanceTable, join, linkTo, listTable, mayAct, note, pager } from '../parts.ts'
import { age, banner, mark, progressBar, shownProse, status, unitSquares } from '../parts.ts'
import { runNotes } from '../schedules.ts'
import { volumeTable } from './lists.ts'

const { a, b, div, p, span } = tags

const isUrl = (address: string): boolean => address.startsWith('https://')
const urlOf = (address: string): string =>
  isUrl(address) ? address : `${/:8?443$/.test(address) ? 'https' : 'http'}://${address}`

/** A browser cannot open a UDP port, or the loopback address of a machine. */
export const addressLinks = ({ addresses }: ServiceItem): Markup =>
  span(
    { class: 'addresses' },
    addresses.map((address) =>
      /^127\.|^\[::1\]|\/\w+$/.test(address) && !isUrl(address)
        ? span(address)
        : a({ href: `${urlOf(address)}/` }, address),
    ),
  )

const linkOf = (item: ServiceItem): Markup =>
  item.project === item.name
    ? linkTo('project', item.name)
    : linkTo('unit', item.name, item.project ? nameInProject(item.project, item.name) : item.name)

export const serviceTable = (
  items: readonly ServiceItem[],
  contentTitle = 'Services or image',
): Markup =>
  listTable(items, ({ name }) => name, [
    { title: 'Name', cell: linkOf },
    {
      title: 'State',
      cell: ({ health, state, sinceMs, schedule }) =>
        join(
          status(health, state),
          sinceMs !== null && span({ class: 'note' }, 'began ', age(sinceMs, ' ago')),
          schedule && runNotes(schedule),
        ),
    },
    {
      title: 'Ready',
      style: 'number',
      cell: ({ progress, hasSchedule }) =>
        hasSchedule ? '–' : `${numberText(progress.ready)} / ${numberText(progress.wanted)}`,
    },
    { title: 'Units', style: 'optional', cell: ({ counts }) => unitSquares(counts) },
    items.some(({ revisions }) => revisions.length > 0) && {
      title: 'Revision',
      style: 'optional',
      cell: ({ revisions }) => revisions.join(', '),
    },
    { title: contentTitle, style: 'optional quiet', cell: ({ content }) => content },
    items.some(({ addresses }) => addresses.length > 0) && {
      title: 'Addresses',
      style: 'optional',
      cell: addressLinks,
    },
  ])

export const applicationsPage = ({ applications }: ApplicationsPage): Markup =>
  join(
    heading(
      'Applications',
      'Compose projects, templates and single units',
      h(Filter, { hint: 'Name or image' }),
    ),
    div(
      { class: 'card' },
      applications.total === 0
        ? empty('No application matches.')
        : serviceTable(applications.items),
      pager(applications),
    ),
  )

/** Shows how far a service is, and what it waits for. Nothing is shown for a service at rest. */
export function progressBanner(service: ServiceItem): Markup | false {
  const { health, state, progress, waitsFor, sinceMs } = service
  if (!['progressing', 'stalled', 'paused', 'blocked'].includes(state)) return false
  const { wanted, updated, ready } = progress
  // The status does not say which units are not ready. In an update, they are the newest ones.
  const done = Math.max(0, updated - (wanted - ready))
  const parts = { good: done, [health]: updated - done, rest: wanted - updated }
  const counts = [
    updated < wanted && `${updated} of ${wanted} updated`,
    `${ready} of ${wanted} ready`,
  ]
  return div(
    { key: service.name, class: `banner rollout ${health}` },
    mark(health),
    p(
      b(shownProse(`${nameOf(service)} is ${state}`)),
      ` · ${counts.filter(Boolean).join(', ')}`,
      sinceMs !== null && join(' · began ', age(sinceMs, ' ago')),
      note(waitsFor),
    ),
    progressBar(nameOf(service), parts, wanted === 0 ? 0 : Math.floor((100 * done) / wanted)),
  )
}

/** The buttons for one service of a project, or for all of them. */
export const projectButtons = (
  items: readonly ServiceItem[],
  project: string,
  service?: string,
): Markup => {
  const button = (label: Parameters<typeof changeProject>[0]): Markup =>
    h(ActionButton, { key: label, action: changeProject(label, project, service) })
  return join(
    items.some(({ state, hasStoppedUnits }) => state !== 'progressing' && hasStoppedUnits) &&
      button('Start'),
    items.some(({ progress }) => progress.wanted > 0) && [button('Restart'), button('Stop')],
  )
}

export function projectPage(page: ProjectPage, frame: PageChrome): Markup {
  const { project, services, instances, history, volumes, events } = page
  const revision = history && ` · revision ${history.revisions[0]?.number}`
  return join(
    heading(
      project.name,
      join(
        status(project.health, project.state),
        revision,
        ` · ${countText(services.length, 'service')}`,
        span({ class: 'narrow' }, addressLinks(project)),
      ),
      history && mayAct(frame) && div({ class: 'actions' }, projectButtons(services, project.name)),
    ),
    page.outages.map((each) =>
      banner(each.health, shownProse(`${each.name} is ${each.state}`), note(each.note)),
    ),
    services.map(progressBanner),
    card('Services', null, serviceTable(services, 'Image')),
    requestsCard(page.requests),
    div(
      { class: 'columns' },
      div(
        { class: 'stack' },
        card(
          'Containers',
          countsText(project.counts),
          instances.total === 0 ? empty('None.') : instanceTable(instances, null),
        ),
        volumes && volumes.total > 0 && card('Volumes', null, volumeTable(volumes.items, false)),
      ),
      history && historyCard(history, frame),
    ),
    card('Events', null, eventList(events)),
  )
}
