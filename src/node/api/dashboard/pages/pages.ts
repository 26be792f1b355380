/** All pages by name. Each page is built synchronously from a `PageSource`, and may throw a `JangadaError`. */
import { awaitsOperator } from '../../../../core/trust/admission.ts'
import { machineHealthOf } from '../health.ts'
import type { PageChrome, Page, PageName } from '../views.ts'
import { applicationsPage, projectPage } from './applications.ts'
import { clusterPage } from './cluster.ts'
import { jobPage, jobsPage, runningJobs } from './jobs.ts'
import { bootsPage, eventsPage, keysPage, settingsPage, volumesPage } from './lists.ts'
import { machinePage, machinesPage, membersPage } from './machines.ts'
import { mayRead, type PageSource } from './source.ts'
import { unitPage } from './units.ts'
import { whatIfPage } from './what-if.ts'
import { hostsPage } from './hosts.ts'

const pages: Readonly<Record<PageName, (source: PageSource) => Page>> = {
  cluster: clusterPage,
  machines: machinesPage,
  machine: machinePage,
  applications: applicationsPage,
  project: projectPage,
  unit: unitPage,
  hosts: hostsPage,
  jobs: jobsPage,
  job: jobPage,
  events: eventsPage,
  members: membersPage,
  boots: bootsPage,
  volumes: volumesPage,
  'what-if': whatIfPage,
  keys: keysPage,
  settings: settingsPage,
}

export const buildPage = (name: PageName, source: PageSource): Page => pages[name](source)

export function problemCounts(source: PageSource): PageChrome['problems'] {
  const { overview, live } = source
  const admissions = mayRead(source) && !overview.isLimited ? live.admissions.values : []
  return {
    machines: overview.machines.filter((machine) => machineHealthOf(machine) === 'bad').length,
    applications: overview.unitIndex.total.bad,
    jobs: runningJobs(source).filter(({ status }) => status.isBlocked).length,
    boots: admissions.filter(awaitsOperator).length,
  }
}
