/** The pages that show one list, and the message that appears when a page cannot be shown. */
import { h } from 'preact'
import { useContext } from 'preact/hooks'
import type { EventsPage, KeysPage, NoticePage } from '../../node/api/dashboard/views.ts'
import type { SettingsPage, VolumesPage } from '../../node/api/dashboard/views.ts'
import { CurrentPage } from '../context.ts'
import { countText, sentence, urlOf } from '../format.ts'
import { type Markup, tags } from '../html.ts'
import { age, card, empty, eventList, Filter, heading, join, listTable } from '../parts.ts'
import { machineLink, note, pager, prose, shown, status, unitLink } from '../parts.ts'

const { a, b, code, div, h1, nav, p, pre, span } = tags

export const eventsPage = ({ events }: EventsPage): Markup =>
  join(
    heading(
      'Events',
      `${countText(events.total, 'event')}, newest first`,
      h(Filter, { hint: 'Text' }),
    ),
    div({ class: 'card' }, eventList(events.items), pager(events)),
  )

export const volumeTable = (volumes: VolumesPage['volumes']['items'], isWide = true): Markup =>
  listTable(volumes, ({ name, machine }) => `${name} ${machine.id}`, [
    { title: 'Volume', cell: ({ name }) => span({ class: 'label', title: name }, name) },
    { title: 'Machine', cell: ({ machine }) => machineLink(machine) },
    { title: 'State', cell: (each) => join(status(each.health, each.state), note(each.note)) },
    volumes.some(({ copies }) => copies.length > 0) && {
      title: 'Copies',
      style: 'optional',
      cell: ({ copies }) =>
        copies.map(({ machine, takenMs }) =>
          div(machineLink(machine), ' ', takenMs === null ? 'none yet' : age(takenMs, ' old')),
        ),
    },
    {
      title: 'Used by',
      style: 'optional',
      cell: ({ units }) => units.map((unit, at) => join(at > 0 && ', ', unitLink(unit))),
    },
    isWide && { title: 'Driver', style: 'optional quiet', cell: ({ driver }) => driver },
    isWide && { title: 'Age', style: 'optional number', cell: ({ sinceMs }) => age(sinceMs) },
  ])

export const volumesPage = ({ volumes }: VolumesPage): Markup =>
  join(
    heading(
      'Volumes',
      'A named volume keeps its units on the machine that has the data',
      h(Filter, { hint: 'Volume or machine' }),
    ),
    div(
      { class: 'card' },
      volumes.total === 0 ? empty('No volumes.') : volumeTable(volumes.items),
      pager(volumes),
    ),
  )

export function KeysList({ keys, hasMore, selected }: KeysPage): Markup {
  const { query } = useContext(CurrentPage)
  const next = urlOf('keys', { filter: query.filter, after: keys.at(-1)?.key })
  const notes = [selected?.isBase64 && 'in base64', selected?.isTruncated && 'truncated'].filter(
    Boolean,
  )
  return join(
    heading(
      'Keys',
      'The keys that programs keep in the store',
      h(Filter, { hint: 'Prefix', hasProblems: false }),
    ),
    selected && card(selected.key, notes.join(', '), pre({ class: 'file' }, selected.value)),
    div(
      { class: 'card' },
      keys.length === 0
        ? empty(join('No keys. Write one with ', code('jangada kv set KEY VALUE'), '.'))
        : listTable(keys, ({ key }) => key, [
            {
              title: 'Key',
              cell: ({ key }) => a({ href: urlOf('keys', { ...query, name: key }) }, prose(key)),
            },
            { title: 'Version', style: 'number', cell: ({ version }) => version },
            { title: 'Revision', style: 'optional number', cell: ({ modRevision }) => modRevision },
            { title: 'Lease', style: 'optional quiet', cell: ({ lease }) => lease ?? '' },
          ]),
      hasMore && nav({ class: 'pager', 'aria-label': 'Pages' }, a({ href: next }, 'Next')),
    ),
  )
}

export const settingsPage = ({ settings }: SettingsPage): Markup =>
  join(
    heading('Settings', join('Change one with ', code('jangada cluster set NAME=VALUE'))),
    div(
      { class: 'card settings' },
      listTable(settings, ({ name }) => name, [
        {
          title: 'Setting',
          cell: ({ name, description }) => join(code({ class: 'word' }, name), note(description)),
        },
        {
          title: 'Value',
          cell: ({ value, isDefault }) =>
            isDefault ? value || '–' : join(b(value), p({ class: 'note' }, 'changed')),
        },
        { title: 'Accepts', style: 'optional quiet', cell: ({ values }) => values },
      ]),
    ),
  )

export const noticePage = ({ message, hint }: NoticePage): Markup =>
  div({ class: 'card message' }, h1(shown(sentence(message))), p(shown(sentence(hint))))
