/** The host names, as their clients see them. */
import { h } from 'preact'
import type { HostItem, HostsPage } from '../../node/api/dashboard/views.ts'
import { type Markup, tags } from '../html.ts'
import { empty, Filter, heading, join, listTable, note, pager, prose } from '../parts.ts'
import { status, unitLink } from '../parts.ts'

const { a, code, div } = tags

/** A phone has no room for the column of certificates. */
const nameCell = ({ name, url, note: text, certificate }: HostItem): Markup =>
  join(
    url === null ? prose(name) : a({ href: url }, prose(name)),
    note(text),
    div({ class: 'narrow' }, note(`certificate: ${certificate.state}`)),
  )

const hostTable = (hosts: readonly HostItem[]): Markup =>
  listTable(hosts, ({ name }) => name, [
    { title: 'Host name', cell: nameCell },
    { title: 'State', style: 'word', cell: ({ health, state }) => status(health, state) },
    { title: 'Ready', style: 'optional number', cell: ({ ready }) => ready ?? '–' },
    {
      title: 'Services',
      style: 'optional',
      cell: ({ services }) => services.map((each) => div(unitLink(each))),
    },
    {
      title: 'Certificate',
      style: 'optional',
      cell: ({ certificate: each }) => join(status(each.health, each.state), note(each.note)),
    },
  ])

export const hostsPage = ({ hosts }: HostsPage): Markup =>
  join(
    heading('Host names', 'What the proxy serves', h(Filter, { hint: 'Name or service' })),
    div(
      { class: 'card' },
      hosts.total === 0
        ? empty(join('No host names. A service gets one with ', code('x-hosts'), '.'))
        : hostTable(hosts.items),
      pager(hosts),
    ),
  )
