/** The components that the pages share. */
import { type ComponentChild, Fragment, h } from 'preact'
import { useContext } from 'preact/hooks'
import { containerNameOf } from '../base/units/container-name.ts'
import type { EventItem, Health, HealthCounts, Instance } from '../node/api/dashboard/views.ts'
import type { MachineLink, PageChrome, Paged } from '../node/api/dashboard/views.ts'
import { type Action, InBrowser, Now, CurrentPage, ProjectServices } from './context.ts'
import { countText, durationText, longDurationText, numberText } from './format.ts'
import { printed, sentence, sumOf, urlOf } from './format.ts'
import { type Markup, tags } from './html.ts'

const { a, b, button, dd, div, dl, dt, form, h1, h2, header, i, input, label, li, nav } = tags
const { ol, p, section, span, table, tbody, td, th, thead, time, tr } = tags

export const join = (...children: ComponentChild[]): Markup => h(Fragment, null, ...children)

/** A longer word, such as a hash, may not fit on a phone. */
const wordLengthMax = 28

/** A browser may break a line after each hyphen. This keeps names such as `shop-web-1` whole, and lets hashes break. */
export const prose = (text: string): ComponentChild[] =>
  text.split(/(\s+)/).map((word) => {
    if (word.length > wordLengthMax) return span({ class: 'long' }, word)
    return /[-–]/.test(word) ? span({ class: 'word' }, word) : word
  })

export function usePrinter(): (text: string) => string {
  const projectServices = useContext(ProjectServices)
  return (text) => printed(text, projectServices)
}

const Shown = ({ text }: { text: string }): Markup => join(usePrinter()(text))
const ShownProse = ({ text }: { text: string }): Markup => join(prose(usePrinter()(text)))

/** A text that may name units. */
export const shown = (text: string): Markup => h(Shown, { text })
export const shownProse = (text: string): Markup => h(ShownProse, { text })

/** A message of the cluster, below the thing that it explains. */
export const note = (message: string): Markup | false =>
  message !== '' && span({ class: 'note' }, shownProse(sentence(message)))

export const mayAct = ({ scope }: PageChrome): boolean => scope === 'deploy' || scope === 'admin'

/** The icon for a health state. Each state has its own shape as well as its own colour. */
export const mark = (health: Health): Markup => i({ class: `mark ${health}` })
export const status = (health: Health, text: string): Markup =>
  span({ class: `status ${health}` }, mark(health), text)

/** The link stays on one line. A name that is too long for it ends in an ellipsis. */
export const linkTo = (
  page: 'machine' | 'project' | 'unit' | 'job',
  name: string,
  text = name,
): Markup =>
  a({ class: 'label', href: urlOf(page, { name }) }, page === 'unit' ? shown(text) : text)
export const machineLink = (machine: MachineLink | null): Markup | string =>
  machine === null ? '–' : linkTo('machine', machine.id, machine.name)
export const unitLink = (name: string): Markup => linkTo('unit', name)
export const jobLink = (name: string): Markup => linkTo('job', name)

function Age({ atMs, suffix }: { readonly atMs: number; readonly suffix: string }): Markup {
  const exact = new Date(atMs).toISOString()
  return time({ dateTime: exact, title: exact }, `${durationText(useContext(Now) - atMs)}${suffix}`)
}
/** The largest time that `Date` can represent. A machine with a broken clock may report any number. */
const timeMsMax = 8.64e15
export const age = (atMs: number, suffix = ''): Markup | string =>
  Math.abs(atMs) > timeMsMax ? '–' : h(Age, { atMs, suffix })

function TimeUntil({ atMs }: { readonly atMs: number }): Markup {
  return span({ class: 'word' }, `in ${longDurationText(atMs - useContext(Now))}`)
}
export const timeUntil = (atMs: number): Markup => h(TimeUntil, { atMs })

export const banner = (health: Health, title: ComponentChild, ...notes: ComponentChild[]): Markup =>
  div({ class: `banner ${health}` }, mark(health), p(b({}, title), notes))

export const heading = (
  title: string | Markup,
  details: ComponentChild,
  actions?: ComponentChild,
): Markup => header({ class: 'heading' }, div(h1(title), p({ class: 'details' }, details)), actions)

export const card = (title: string, aside: ComponentChild, ...content: ComponentChild[]): Markup =>
  section({ class: 'card' }, header(h2(prose(title)), div({ class: 'aside' }, aside)), ...content)

export const empty = (text: ComponentChild): Markup => p({ class: 'empty' }, text)

export const facts = (rows: Readonly<Record<string, ComponentChild>>): Markup =>
  dl(
    { class: 'facts' },
    Object.entries(rows).map(
      ([name, value]) => value && div({ key: name }, dt(name), dd({}, value)),
    ),
  )

export function meter(name: string, percent: number | null): Markup {
  const level = percent !== null && percent >= 90 ? ' high' : ''
  return span(
    { class: `meter${level}`, title: name },
    span({ class: 'track' }, i({ style: `width:${percent ?? 0}%` })),
    span({ class: 'hidden' }, `${name} `),
    percent === null ? '–' : `${percent}%`,
  )
}

/** `parts` has the size of each part by its class. */
export const progressBar = (
  name: string,
  parts: Readonly<Record<string, number>>,
  percent: number,
): Markup =>
  span(
    {
      class: 'progress',
      role: 'progressbar',
      'aria-label': `Progress of ${name}`,
      'aria-valuenow': percent,
    },
    Object.entries(parts).map(
      ([kind, size]) => size > 0 && i({ class: kind, style: `flex-grow:${size}` }),
    ),
  )

const healths = ['bad', 'waiting', 'good', 'off'] as const
export const unitWords = { good: 'running', waiting: 'waiting', bad: 'failing', off: 'stopped' }

export const countsText = (counts: HealthCounts, words = unitWords): string =>
  healths
    .flatMap((health) =>
      counts[health] > 0 ? `${numberText(counts[health])} ${words[health]}` : [],
    )
    .join(', ')

/** Up to this many units are drawn as one square each. More units are drawn as a single bar. */
const squaresMax = 16

/** For example `1 failing, 3 running, 20 job instances`. */
export const loadText = (counts: HealthCounts, jobInstances: number): string =>
  [countsText(counts), jobInstances > 0 && countText(jobInstances, 'job instance')]
    .filter(Boolean)
    .join(', ') || 'no units'

/** Draws units in the colours of their health. Job instances have no health state, so they get a separate colour. */
export function unitSquares(units: HealthCounts, jobInstances = 0): Markup {
  const text = loadText(units, jobInstances)
  const counts = { ...units, job: jobInstances }
  const isBar = sumOf(units) + jobInstances > squaresMax
  return span(
    { class: isBar ? 'squares bar' : 'squares', role: 'img', 'aria-label': text, title: text },
    ([...healths, 'job'] as const).flatMap((health) =>
      isBar
        ? counts[health] > 0 && i({ class: health, style: `flex-grow:${counts[health]}` })
        : Array.from({ length: counts[health] }, () => i({ class: health })),
    ),
  )
}

export interface Column<Item> {
  readonly title: string
  readonly cell: (item: Item) => ComponentChild
  /** `optional` columns are hidden on a phone. */
  readonly style?: 'optional' | 'optional number' | 'number' | 'optional quiet' | 'end' | 'word'
}

export function listTable<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string,
  columns: readonly (Column<Item> | false)[],
): Markup {
  const visible = columns.filter((column) => column !== false)
  return table(
    thead(tr(visible.map(({ title, style }) => th({ scope: 'col', class: style }, title)))),
    tbody(
      items.map((item) =>
        tr(
          { key: keyOf(item) },
          ...visible.map(({ cell, style }) =>
            td(
              { class: style },
              [cell(item)].map((each) => (typeof each === 'string' ? prose(each) : each)),
            ),
          ),
        ),
      ),
    ),
  )
}

function Pager({ page, pages, total }: Omit<Paged<unknown>, 'items'>): Markup {
  const { name, query } = useContext(CurrentPage)
  const link = (to: number, text: string): Markup | false =>
    to >= 1 && to <= pages && a({ href: urlOf(name, { ...query, page: to }) }, text)
  return nav(
    { class: 'pager', 'aria-label': 'Pages' },
    span(`Page ${numberText(page)} of ${numberText(pages)} · ${numberText(total)} in all`),
    link(page - 1, 'Previous'),
    link(page + 1, 'Next'),
  )
}
export const pager = ({ page, pages, total }: Paged<unknown>): Markup | false =>
  pages > 1 && h(Pager, { page, pages, total })

/**
 * A form that works without JavaScript. The inputs are uncontrolled, so a live update of the page keeps what the user
 * has typed.
 */
export function Filter({
  hint,
  hasProblems = true,
}: {
  hint: string
  hasProblems?: boolean
}): Markup {
  const { name, query } = useContext(CurrentPage)
  const checkbox = { type: 'checkbox', name: 'show', value: 'problems' } as const
  return form(
    { class: 'filter', role: 'search', action: urlOf(name) },
    input({
      type: 'search',
      name: 'filter',
      placeholder: hint,
      'aria-label': hint,
      defaultValue: query.filter ?? '',
    }),
    hasProblems &&
      label(input({ ...checkbox, defaultChecked: query.show === 'problems' }), 'Only problems'),
    button('Filter'),
  )
}

export function ActionButton({ action, name }: { action: Action; name?: string }): Markup | null {
  const browser = useContext(InBrowser)
  const print = usePrinter()
  if (browser === undefined) return null
  const onClick = (): void => browser.perform(action)
  return button(
    {
      type: 'button',
      onClick,
      'aria-label': name && print(name),
      class: action.isRisky && 'risky',
    },
    action.label,
  )
}

/** `hidden`: the column to omit, because it would be the same in all rows. */
export function instanceTable(
  instances: Paged<Instance>,
  hidden: 'unit' | 'machine' | null,
  { hasRestarts = true } = {},
): Markup {
  const { items } = instances
  const state = ({ health, state: text, message }: Instance): Markup =>
    join(status(health, text), note(message))
  const showsRevisions = hidden !== 'machine' && items.some(({ revision }) => revision !== null)
  return join(
    listTable(items, ({ name, machine }) => `${name} ${machine?.id}`, [
      // Like `jangada ps`, the table lists containers.
      hidden !== 'unit' && {
        title: 'Name',
        cell: ({ name }) => linkTo('unit', name, containerNameOf(name)),
      },
      hidden !== 'machine' && { title: 'Machine', cell: ({ machine }) => machineLink(machine) },
      { title: 'State', cell: state },
      showsRevisions && {
        title: 'Revision',
        style: 'optional number',
        cell: ({ revision }) => revision ?? '–',
      },
      items.some(({ sinceMs }) => sinceMs !== null) && {
        title: 'For',
        style: 'optional number',
        cell: ({ sinceMs }) => (sinceMs === null ? '' : age(sinceMs)),
      },
      hasRestarts && {
        title: 'Restarts',
        style: 'optional number',
        cell: ({ restarts, machine }) => (machine === null ? '–' : restarts),
      },
      hidden === 'machine' && {
        title: 'Image',
        style: 'optional quiet',
        cell: ({ image }) => image,
      },
    ]),
    pager(instances),
  )
}

const severityHealth: Readonly<Record<string, Health>> = { alarm: 'bad', warning: 'waiting' }

/**
 * Returns the event's message, with a link on each whole word that is the name of the event's unit, job or machine.
 */
function LinkedMessage({ message, unit, job, machine }: EventItem): Markup {
  const print = usePrinter()
  const links = new Map([
    [machine?.name, machineLink(machine)],
    [print(unit), unitLink(unit)],
    [job, jobLink(job)],
  ])
  const words = print(message).split(/([^\s,;()]+?)(?=[:.]?(?:[\s,;()]|$))/)
  return join(words.map((word) => (word !== '' && links.get(word)) || prose(word)))
}

export const eventList = (events: readonly EventItem[]): Markup =>
  events.length === 0
    ? empty('No events.')
    : ol(
        { class: 'events' },
        events.map((event) =>
          li(
            mark(severityHealth[event.severity] ?? 'off'),
            p(
              event.severity !== 'info' && span({ class: 'hidden' }, `${event.severity}: `),
              h(LinkedMessage, event),
              event.author !== '' && span({ class: 'author' }, ` · ${event.author}`),
            ),
            age(event.atMs, ' ago'),
          ),
        ),
      )
