/** The whole screen: the navigation, the warnings that concern all pages, and one page. */
import { h } from 'preact'
import { useContext, useMemo } from 'preact/hooks'
import type { PageChrome, PageName, Screen, View } from '../node/api/dashboard/views.ts'
import { type Browser, InBrowser, Now, CurrentPage, ProjectServices } from './context.ts'
import { durationText, nameOf, numberText, printed, urlOf } from './format.ts'
import { type Markup, tags } from './html.ts'
import { applicationsPage, projectPage } from './pages/applications.ts'
import { clusterPage } from './pages/cluster.ts'
import { jobPage, jobsPage } from './pages/jobs.ts'
import { eventsPage, KeysList, noticePage, settingsPage, volumesPage } from './pages/lists.ts'
import { bootsPage, machinePage, machinesPage, membersPage } from './pages/machines.ts'
import { unitPage } from './pages/units.ts'
import { whatIfPage } from './pages/what-if.ts'
import { join, mark, status } from './parts.ts'
import { hostsPage } from './pages/hosts.ts'

const { a, b, div, footer, header, img, main, nav, p, span } = tags

/** The title of each tab. The page of a single project, machine, unit or job belongs to the tab that lists it. */
const tabs = {
  cluster: 'Cluster',
  applications: 'Applications',
  hosts: 'Host names',
  machines: 'Machines',
  jobs: 'Jobs',
  events: 'Events',
  members: 'Members',
  boots: 'Boots',
  volumes: 'Volumes',
  'what-if': 'What if',
  keys: 'Keys',
  settings: 'Settings',
} as const
type Tab = keyof typeof tabs
const tabOf = (name: PageName): Tab => {
  if (name === 'project' || name === 'unit') return 'applications'
  if (name === 'machine' || name === 'job') return `${name}s`
  return name
}

export function titleOf({ name, view: { page, frame } }: Screen): string {
  if (page.kind === 'machine') return `${page.machine.name} · Jangada`
  if (page.kind === 'job') return `${page.job.name} · Jangada`
  if (page.kind === 'project') return `${page.project.name} · Jangada`
  if (page.kind === 'unit')
    return `${printed(nameOf(page.service), frame.projectServices)} · Jangada`
  return `${tabs[tabOf(name)]} · Jangada`
}

export function App({ screen, browser }: { screen: Screen; browser?: Browser }): Markup {
  const { name, query, view, viewer, nowMs } = screen
  const place = useMemo(() => ({ name, query }), [name, query])
  // The layout is memoized, so that a clock tick re-renders only the components that read the time.
  const content = useMemo(() => h(Layout, { view, viewer }), [view, viewer])
  return h(
    CurrentPage.Provider,
    { value: place },
    h(InBrowser.Provider, { value: browser }, h(Now.Provider, { value: nowMs }, content)),
  )
}

function Layout({ view, viewer }: Pick<Screen, 'view' | 'viewer'>): Markup {
  const { frame } = view
  const page = useMemo(() => pageOf(view), [view])
  return join(
    header(
      { class: 'top' },
      a({ class: 'skip', href: '#main' }, 'Skip to the content'),
      a({ class: 'brand', href: '/' }, img({ src: '/assets/icon.svg', alt: '' }), 'Jangada'),
      h(Tabs, frame),
      h(Session, { scope: frame.scope, viewer }),
    ),
    main(
      { id: 'main' },
      h(Warning, frame),
      h(ProjectServices.Provider, { value: frame.projectServices }, page),
    ),
    footer(
      frame.node !== '' &&
        `Cluster ${frame.cluster.slice(0, 8)} · served by ${frame.node} · version ${frame.version} · `,
      a({ href: '/docs/' }, 'Documentation'),
    ),
  )
}

function pageOf({ page, frame }: View): Markup {
  switch (page.kind) {
    case 'cluster':
      return clusterPage(page, frame)
    case 'machines':
      return machinesPage(page)
    case 'machine':
      return machinePage(page, frame)
    case 'applications':
      return applicationsPage(page)
    case 'project':
      return projectPage(page, frame)
    case 'unit':
      return unitPage(page, frame)
    case 'hosts':
      return hostsPage(page)
    case 'jobs':
      return jobsPage(page)
    case 'job':
      return jobPage(page, frame)
    case 'events':
      return eventsPage(page)
    case 'members':
      return membersPage(page)
    case 'boots':
      return bootsPage(page, frame)
    case 'volumes':
      return volumesPage(page)
    case 'what-if':
      return whatIfPage(page)
    case 'keys':
      return h(KeysList, page)
    case 'settings':
      return settingsPage(page)
    default:
      return noticePage(page)
  }
}

function Tabs({ problems }: PageChrome): Markup {
  const current = tabOf(useContext(CurrentPage).name)
  const tab = (name: Tab): Markup => {
    const count = problems[name] ?? 0
    return a(
      { href: urlOf(name), 'aria-current': name === current ? 'page' : undefined },
      tabs[name],
      count > 0 &&
        span(
          { class: name === 'boots' ? 'count waiting' : 'count bad' },
          numberText(count),
          span({ class: 'hidden' }, ' need attention'),
        ),
    )
  }
  return nav({ class: 'tabs', 'aria-label': 'Sections' }, (Object.keys(tabs) as Tab[]).map(tab))
}

function Session({ scope, viewer }: Pick<PageChrome, 'scope'> & Pick<Screen, 'viewer'>): Markup {
  const browser = useContext(InBrowser)
  const { name, query } = useContext(CurrentPage)
  const signIn = browser && `https://${browser.hostname}:7381${urlOf(name, query)}`
  const signInLink =
    signIn === undefined ? span('Sign in on port 7381') : a({ href: signIn }, 'Sign in')
  return div(
    { class: 'session' },
    browser && (browser.offline === undefined ? status('good', 'live') : status('bad', 'offline')),
    viewer === null
      ? signInLink
      : span({ class: 'viewer', title: `Signed in as ${viewer}` }, viewer),
    viewer !== null && span({}, scope),
  )
}

function Warning({ staleForS, node }: PageChrome): Markup {
  const banner = (title: string, text: string): Markup =>
    div({ class: 'banner bad' }, mark('bad'), p(b(title), span({ class: 'note' }, text)))
  const offline = useContext(InBrowser)?.offline
  const age = durationText(1000 * (staleForS ?? 0))
  return div(
    { role: 'status', class: 'warning' },
    offline !== undefined
      ? banner('This page is not up to date', `${offline} The page keeps trying.`)
      : staleForS !== null &&
          banner(
            `${node} has no quorum`,
            `The data is at least ${age} old. Units keep running, but nothing can change.`,
          ),
  )
}
