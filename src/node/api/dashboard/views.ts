/**
 * The data of the dashboard's pages. The node builds a view, and `src/dashboard` draws it: as HTML on the node, and
 * again in the browser after each change. A browser receives only the fields that are named here.
 *
 * Times are in milliseconds since 1970. A field is `undefined` if its data has not arrived, or if the viewer is not
 * allowed to see it.
 */

export const pagePaths = {
  cluster: '/',
  machines: '/machines',
  machine: '/machine',
  applications: '/applications',
  project: '/project',
  unit: '/unit',
  jobs: '/jobs',
  job: '/job',
  events: '/events',
  members: '/members',
  boots: '/boots',
  hosts: '/hosts',
  volumes: '/volumes',
  backups: '/backups',
  'what-if': '/what-if',
  upgrade: '/upgrade',
  keys: '/keys',
  settings: '/settings',
} as const
export type PageName = keyof typeof pagePaths

/** The query of a page's URL. */
export interface PageQuery {
  /** The id of a machine, the name of a project, unit, template or job, or a key. */
  readonly name?: string
  /** Lists only the items that contain this text. On the keys page, this is a key prefix. */
  readonly filter?: string
  /** `problems` lists only the items that need attention. */
  readonly show?: 'all' | 'problems'
  /** The page of a long list, from 1. */
  readonly page?: number
  /** The list of keys continues after this key. */
  readonly after?: string
  /** Shows what this revision has changed. */
  readonly revision?: number
  /** The time range that the graphs cover. */
  readonly range?: GraphRange
}

export const graphRangeSeconds = { '15m': 900, '3h': 10_800, '24h': 86_400 } as const
export type GraphRange = keyof typeof graphRangeSeconds

/**
 * The data for the initial HTML of a page: the view, which browsers may share, and the values that are specific to one
 * browser.
 */
export interface Screen {
  readonly name: PageName
  readonly query: PageQuery
  readonly view: View
  /** The token's name or id; null on the public port. */
  readonly viewer: string | null
  readonly nowMs: number
}

export interface View {
  readonly frame: PageChrome
  readonly page: Page
}

/** The data for the header, tabs and warnings that surround every page. */
export interface PageChrome {
  readonly cluster: string
  /** The name of the machine that built the view. */
  readonly node: string
  readonly version: string
  /** The viewer's scope; `public` without credentials. */
  readonly scope: 'public' | 'monitor' | 'read' | 'deploy' | 'admin'
  /** True if the viewer's permissions are limited to some units or machines. */
  readonly isLimited: boolean
  /** For how many seconds this node's data has been stale. Null while this node has a quorum. */
  readonly staleForS: number | null
  /** True while the node is still reading the units. The unit counts are too low during that time. */
  readonly isCounting: boolean
  /** For each page, the number of its items that need attention. */
  readonly problems: Readonly<Partial<Record<PageName, number>>>
  /** The services of projects among those that the page names. They are shown in Compose's words. */
  readonly projectServices: readonly string[]
}

export type Page =
  | ClusterPage
  | MachinesPage
  | MachinePage
  | ApplicationsPage
  | ProjectPage
  | UnitPage
  | JobsPage
  | JobPage
  | EventsPage
  | MembersPage
  | BootsPage
  | HostsPage
  | VolumesPage
  | BackupsPage
  | WhatIfPage
  | UpgradePage
  | KeysPage
  | SettingsPage
  | NoticePage

/** Takes the place of a page that the node cannot show, or cannot show yet. */
export interface NoticePage {
  readonly kind: 'notice'
  /** The HTTP status. 202 means that the page is still loading. */
  readonly status: number
  readonly message: string
  readonly hint: string
}

/** The health of a unit or machine. Each value has a colour and a shape. */
export type Health = 'good' | 'waiting' | 'bad' | 'off'
export type HealthCounts = Readonly<Record<Health, number>>

/** A page of a long list. */
export interface Paged<Item> {
  readonly items: readonly Item[]
  readonly total: number
  /** The page number, starting at 1. */
  readonly page: number
  readonly pages: number
}

export interface Graph {
  readonly title: string
  readonly unit: 'cores' | 'bytes' | 'bytes/s' | 'rows' | 'rows/s' | 'requests/s' | 'ms'
  /** The times of the values: even steps, or an ascending list. */
  readonly times: { readonly startMs: number; readonly stepMs: number } | readonly number[]
  /** If set, the first line is drawn in the colour of this health value. */
  readonly health?: 'good' | 'bad'
  /** Moments to point out, such as deployments. */
  readonly marks?: readonly { readonly atMs: number; readonly label: string }[]
  readonly lines: readonly { readonly label: string; readonly values: readonly (number | null)[] }[]
}

export interface RequestGraphs {
  /** The host names and services of a project. The query's `filter` chooses one. */
  readonly choices: readonly string[]
  readonly chosen: string
  readonly graphs: readonly Graph[]
}

export interface MachineLink {
  readonly id: string
  readonly name: string
}

/** A machine as the cluster page draws it in its rack. */
export interface MachineTile extends MachineLink {
  readonly health: Health
  /** `ready`, `lost`, `rebooting`, `draining`, `switching off`, `off`, `waking`, or the conditions. */
  readonly state: string
  readonly role: 'leader' | 'voter' | 'standby' | 'worker'
  /** Usage in percent of the machine's total; null without a recent sample. */
  readonly cpu: number | null
  readonly memory: number | null
  readonly units: HealthCounts
  /** The number of instances of jobs. `units` does not count them. */
  readonly jobInstances: number
}

export interface MachineItem extends MachineTile {
  readonly address: string
  readonly labels: readonly string[]
}

/** A unit on one machine. */
export interface Instance {
  readonly name: string
  readonly machine: MachineLink | null
  readonly health: Health
  readonly state: string
  readonly desired: 'inactive' | 'loaded' | 'launched'
  readonly image: string
  readonly restarts: number
  /** For a viewer without the scope `read`, this and `sinceMs` are null, and `message` is empty. */
  readonly revision: number | null
  readonly sinceMs: number | null
  readonly message: string
}

/** A project, a service, or one unit of a service. */
export interface ServiceItem {
  readonly name: string
  /** The project that it belongs to. For a project itself, this equals `name`. */
  readonly project: string | null
  /** The image; for a project, the names of its services. */
  readonly content: string
  readonly counts: HealthCounts
  /** These follow the service's status. A project has the state of its worst service. */
  readonly health: Health
  readonly state: string
  readonly progress: Readonly<Record<'wanted' | 'updated' | 'ready', number>>
  /** Since when it is progressing. */
  readonly sinceMs: number | null
  /** It has more units than are wanted to run. Their containers may not have stopped yet. */
  readonly hasStoppedUnits: boolean
  /** It runs only as the jobs of a schedule. */
  readonly hasSchedule: boolean
  /** Needs the scope `monitor`. Only the pages of its project and of the service have it. */
  readonly schedule?: ScheduleItem
  /** Why it is not ready, or empty. */
  readonly waitsFor: string
  /** The revisions that its units have, and its first few addresses. Both need the scope `read`. */
  readonly revisions: readonly number[]
  readonly addresses: readonly string[]
}

export interface EventItem {
  readonly atMs: number
  readonly severity: string
  readonly message: string
  readonly author: string
  readonly unit: string
  /** Empty unless the event is about a job. */
  readonly job: string
  readonly machine: MachineLink | null
}

export interface AlertItem {
  /** `off`: the problem has ended, but the alert is not resolved yet. */
  readonly health: Health
  readonly about: 'machine' | 'unit' | 'cluster'
  readonly message: string
  readonly remedy: string
  readonly sinceMs: number
  readonly isSilenced: boolean
  /** The matchers of the narrowest silence that covers the alert. */
  readonly matchers: Readonly<Record<string, string>>
}

export interface SilenceItem {
  readonly id: string
  readonly matchers: Readonly<Record<string, string>>
  readonly reason: string
  readonly by: string
  readonly leftMs: number
}

export interface ClusterPage {
  readonly kind: 'cluster'
  readonly machines: HealthCounts
  readonly units: HealthCounts
  /** The number of firing alerts whose problems have not ended. */
  readonly firing: number
  readonly voters: { readonly all: number; readonly ready: number; readonly leader: string | null }
  readonly store: { readonly usedBytes: number; readonly quotaBytes: number } | null
  /** Undefined on the public port under the setting `status=counts`. */
  readonly details:
    | {
        readonly alerts: Paged<AlertItem>
        /** Empty for viewers who may not list silences. */
        readonly silences: Paged<SilenceItem>
        /**
         * The machines, with one rack per failure domain and one slot per machine. Machines without a failure domain
         * are in a rack whose name is empty.
         */
        readonly racks: readonly { readonly name: string; readonly slots: readonly MachineTile[] }[]
        /** `holder` is the name of a machine, or null if no machine holds the floating address. */
        readonly addresses: readonly { readonly address: string; readonly holder: string | null }[]
        /** One for each target. Empty unless the viewer has the scope `read`, without limits. */
        readonly backups: readonly BackupTargetItem[]
        /** The running jobs. */
        readonly jobs: Paged<JobItem>
        readonly applications: Paged<ServiceItem>
        /** The number of services that are paused or blocked. */
        readonly stuck: number
        readonly stalled: number
        readonly hostsDown: number
        /** The drains, moves, backups, reboots and upgrades that are in progress. */
        readonly operations: Paged<{
          readonly title: string
          readonly sinceMs: number
          readonly isStalled: boolean
        }>
        readonly events: readonly EventItem[]
        readonly graphs: readonly Graph[] | undefined
      }
    | undefined
}

export interface MachinesPage {
  readonly kind: 'machines'
  readonly machines: Paged<MachineItem>
}

export interface MachinePage {
  readonly kind: 'machine'
  readonly machine: MachineItem
  readonly isDraining: boolean
  readonly conditions: readonly { readonly type: string; readonly text: string }[]
  /** Needs the scope `monitor`. */
  readonly system:
    | {
        readonly version: string
        readonly architecture: string
        readonly cpus: number
        readonly memoryBytes: number
        readonly hasDisk: boolean
        /** The day of the system image's packages. Undefined for an installed system. */
        readonly imageDate: string | undefined
        readonly sinceMs: number
      }
    | undefined
  readonly instances: Paged<Instance>
  /** The jobs that have instances on the machine. */
  readonly jobs: readonly { readonly name: string; readonly instances: number }[]
  readonly events: readonly EventItem[]
  readonly graphs: readonly Graph[] | undefined
}

export interface ApplicationsPage {
  readonly kind: 'applications'
  /** The projects, and the templates and single units that belong to none. */
  readonly applications: Paged<ServiceItem>
}

export interface ProjectPage {
  readonly kind: 'project'
  readonly project: ServiceItem
  readonly services: readonly ServiceItem[]
  /** The first routes that are down or failing. */
  readonly outages: readonly HostItem[]
  /** Undefined without host names. */
  readonly requests: RequestGraphs | undefined
  readonly instances: Paged<Instance>
  /** Needs the scope `read`, like `volumes`. */
  readonly history: History | undefined
  readonly volumes: VolumesPage['volumes'] | undefined
  readonly events: readonly EventItem[]
}

export interface RevisionItem {
  readonly number: number
  readonly createdMs: number
  readonly author: string
  readonly cause: string
  readonly outcome: 'succeeded' | 'failed' | 'unfinished'
  /** Why it has failed, or empty. */
  readonly reason: string
}

/** The revisions of a project, a template or a single unit. */
export interface History {
  readonly of: 'projects' | 'units'
  readonly name: string
  /** The current one comes first. */
  readonly revisions: readonly RevisionItem[]
  /** What the query's `revision` has changed since the revision `from`. Each line begins with `+`, `-` or a space. */
  readonly difference:
    | {
        readonly from: number
        readonly to: number
        readonly changes: readonly { readonly at: string; readonly lines: readonly string[] }[]
      }
    | undefined
}

/** A group of machines with the same verdict on whether a unit may run there. */
export interface PlacementReason {
  readonly verdict: 'placed' | 'possible' | 'refused'
  /** The first few machines of the group. `count` is the total. */
  readonly machines: readonly MachineLink[]
  readonly count: number
  readonly reason: string
  readonly remedy: string
}

export interface ProjectService {
  readonly project: string
  readonly service: string
  readonly replicas: number | 'global'
  readonly replicasMax: number
  /** Empty if the project's revision does not have the text. */
  readonly composeText: string
}

export interface UnitPage {
  readonly kind: 'unit'
  readonly service: ServiceItem
  readonly isTemplate: boolean
  /** The template or the job of an instance. At most one of the two is set. */
  readonly template: string | null
  readonly job: string | null
  readonly instances: Paged<Instance>
  /** The units affected by an action on this page, such as stop. Undefined when there are too many for one action. */
  readonly targets:
    | readonly {
        readonly name: string
        readonly desired: Instance['desired']
        /** True if the unit has finished or failed on all its machines. */
        readonly hasEnded: boolean
      }[]
    | undefined
  /** Needs the scope `read`, like `why`, `compose` and `history`. */
  readonly file:
    { readonly name: string; readonly description: string; readonly text: string } | undefined
  /** Explains the unit's placement. For a template, explains the first instance; those with problems come first. */
  readonly why: { readonly unit: string; readonly reasons: readonly PlacementReason[] } | undefined
  /** Only for a service of a project. */
  readonly compose: ProjectService | undefined
  readonly history: History | undefined
  readonly events: readonly EventItem[]
  readonly graphs: readonly Graph[] | undefined
}

/** A job runs once for each row of its parameter table. The counts are numbers of rows. */
export interface JobItem {
  readonly name: string
  readonly health: Health
  readonly state:
    'running' | 'waiting' | 'blocked' | 'stopping' | 'succeeded' | 'failed' | 'stopped'
  readonly total: number
  readonly done: number
  readonly failed: number
  readonly running: number
  readonly waiting: number
  /** The recent rate of a running job, or the average of an ended job. This field and `leftMs` are null if unknown. */
  readonly rowsPerSecond: number | null
  readonly leftMs: number | null
  /** The beginning and the end of the current round. Each rerun of the job begins a new round. */
  readonly startedMs: number
  readonly endedMs: number | null
}

export interface ScheduleItem {
  readonly name: string
  readonly cron: string
  readonly timeZone: string
  /** Null while the schedule is paused. */
  readonly nextMs: number | null
  /** `state` is the state of the run's job, or the run's outcome if it has no job. */
  readonly lastRun: {
    readonly atMs: number
    readonly health: Health
    readonly state: string
    readonly job: string | null
  } | null
}

export interface JobsPage {
  readonly kind: 'jobs'
  readonly jobs: Paged<JobItem>
  /** Only the first page. Needs the scope `monitor`. */
  readonly schedules: Paged<ScheduleItem> | undefined
}

export interface FailedRow {
  readonly row: number
  /** For example `NAME=ana CITY=Recife`. A long text is cut, like `lastLine`. */
  readonly values: string
  readonly message: string
  /** The last line of the output. */
  readonly lastLine: string
  readonly machine: MachineLink | null
}

export interface Interruption {
  /** For example `17` or `1–100`. */
  readonly rows: string
  readonly machine: MachineLink
  readonly cause: 'lost' | 'drained' | 'restarted' | 'moved'
  readonly atMs: number
}

export interface JobPage {
  readonly kind: 'job'
  readonly job: JobItem
  /**
   * Why the job starts no more rows, has failed or was stopped. The text contains no row values and no output.
   */
  readonly message: string
  /** The schedule that started the job. Empty for a job that a user has started. */
  readonly schedule: string
  readonly counts: Readonly<Record<'round' | 'retries' | 'interruptions' | 'resultBytes', number>>
  readonly settings: {
    readonly attempts: number
    readonly parallel: number | null
    readonly batch: number | null
    readonly ratePerSecond: number | null
  }
  readonly progress: readonly Graph[]
  /** The oldest of the current instances. */
  readonly instances: Paged<Instance>
  /** Needs the scope `read`, like the next three fields. */
  readonly file: string | undefined
  /** Only the first few failed rows. */
  readonly failedRows: readonly FailedRow[] | undefined
  /** Only the latest few interruptions, newest first. */
  readonly interruptions: readonly Interruption[] | undefined
  /** The machines that get no rows, because rows fail there. Empty without the scope `read`. */
  readonly excludedMachines: readonly MachineLink[]
  /** Why one of the waiting instances has no machine. Set only while no instance runs. */
  readonly why: UnitPage['why']
  readonly events: readonly EventItem[]
  /** The usage of all instances, while the job runs. */
  readonly graphs: readonly Graph[] | undefined
}

export interface EventsPage {
  readonly kind: 'events'
  readonly events: Paged<EventItem>
}

export interface MembersPage {
  readonly kind: 'members'
  readonly term: number
  /** The leader's summary of the quorum. It needs the scope `monitor`, like `progress`. */
  readonly summary: string
  readonly members: readonly {
    readonly id: number
    readonly machine: MachineLink
    readonly address: string
    readonly role: MachineTile['role']
    readonly health: Health
    readonly state: string
    readonly progress: string
  }[]
}

export interface BootItem {
  readonly mac: string
  readonly name: string
  readonly health: Health
  readonly stage: string
  readonly sinceMs: number
  readonly problem: string
  readonly stages: readonly {
    readonly text: string
    readonly health: Health
    /** Null while the stage runs. */
    readonly durationMs: number | null
  }[]
}

export interface BootsPage {
  readonly kind: 'boots'
  /** The machines that wait for admission. Needs the scope `read`. */
  readonly pending:
    | Paged<
        MachineLink & {
          readonly address: string
          readonly macs: readonly string[]
          readonly keyHash: string
          readonly requestedMs: number
          readonly isReplacement: boolean
          readonly mayVote: boolean
        }
      >
    | undefined
  readonly boots: Paged<BootItem>
  readonly silentNodes: readonly string[]
}

/** One route of a host name. */
export interface HostItem {
  readonly name: string
  /** Null for a wildcard. */
  readonly url: string | null
  readonly services: readonly string[]
  /** Null for a redirect. */
  readonly ready: number | null
  readonly health: Health
  readonly state: string
  readonly note: string
  readonly certificate: Pick<HostItem, 'health' | 'state' | 'note'>
}

export interface HostsPage {
  readonly kind: 'hosts'
  readonly hosts: Paged<HostItem>
}

export interface VolumesPage {
  readonly kind: 'volumes'
  readonly volumes: Paged<{
    readonly name: string
    readonly machine: MachineLink
    readonly health: Health
    readonly state: string
    readonly note: string
    /** `takenMs` is null until the first copy is complete. */
    readonly copies: readonly { readonly machine: MachineLink; readonly takenMs: number | null }[]
    readonly driver: string
    readonly units: readonly string[]
    readonly sinceMs: number
  }>
}

/** A volume, or `SERVICE:PATH`. */
export interface BackupDataItem {
  readonly name: string
  readonly health: Health
  readonly state: 'saved' | 'missing' | 'left out'
  readonly reason: string
}

export interface BackupTargetItem {
  /** The address needs the scope `admin`, like `problems` and `nextMs`. Other viewers get a number. */
  readonly name: string
  readonly health: Health
  readonly state: string
  readonly problems: readonly string[]
  readonly startedMs: number | null
  readonly verifiedMs: number | null
  readonly nextMs: number | null
}

export interface BackupsPage {
  readonly kind: 'backups'
  /** The newest backup of the best target, as in `jangada machine what-if --site`. Null if there is none. */
  readonly restore: {
    readonly survives: boolean
    readonly startedMs: number
    /** How many of `data` are missing. They come first. */
    readonly missing: number
    readonly risks: readonly string[]
    /** False if the backup has too many volumes to list them. */
    readonly listsVolumes: boolean
    readonly data: Paged<BackupDataItem>
  } | null
  readonly targets: readonly BackupTargetItem[]
  /** The task that runs. Needs the scope `admin`. */
  readonly task:
    | {
        readonly kind: 'backup' | 'verify' | 'restore'
        readonly step: string
        readonly bytes: number
        readonly startedMs: number
      }
    | undefined
}

/** A machine in an upgrade or a rolling reboot. */
export interface TurnItem extends MachineLink {
  /** `good` once its turn is complete. */
  readonly health: Health
  readonly state: string
  /** Only in an upgrade. */
  readonly version?: string
}

/** An upgrade or a rolling reboot. */
export interface MaintenanceItem {
  readonly health: Health
  readonly summary: string
  readonly notes: readonly string[]
  readonly startedMs: number
  readonly counts: HealthCounts
  readonly machines: Paged<TurnItem>
}

/** Each field is null if there was none yet. */
export interface UpgradePage {
  readonly kind: 'upgrade'
  readonly upgrade: MaintenanceItem | null
  readonly reboot: MaintenanceItem | null
}

export interface KeyItem {
  readonly key: string
  readonly version: number
  readonly modRevision: number
  readonly lease: string | null
}

export interface KeysPage {
  readonly kind: 'keys'
  readonly keys: readonly KeyItem[]
  readonly hasMore: boolean
  /** The key selected by the query's `name`. A long value is truncated. */
  readonly selected:
    | (KeyItem & {
        readonly value: string
        readonly isBase64: boolean
        readonly isTruncated: boolean
      })
    | undefined
}

export interface SettingsPage {
  readonly kind: 'settings'
  readonly settings: readonly {
    readonly name: string
    readonly value: string
    readonly isDefault: boolean
    readonly values: string
    readonly description: string
  }[]
}

/**
 * Draws the views. `src/dashboard` has the implementation, which the node loads when a browser first requests a page.
 */
export interface Renderer {
  /** A whole HTML document. */
  renderDocument(screen: Screen): string
}

/** What the loss of one machine does. */
export interface LossItem {
  readonly machine: string
  readonly survives: boolean
  readonly text: string
  readonly services: readonly {
    readonly name: string
    readonly health: Health
    readonly text: string
  }[]
  /** The number of affected services that are left out. */
  readonly more: number
}

export interface WhatIfPage {
  readonly kind: 'what-if'
  /** Null while the leader has no answer. */
  readonly last: {
    readonly ageMs: number
    readonly isCurrent: boolean
    /** How many were checked. */
    readonly machines: number
    readonly critical: readonly string[]
    /** The rows and the columns of the picture, the worst first. */
    readonly services: readonly string[]
    readonly losses: readonly LossItem[]
  } | null
}
