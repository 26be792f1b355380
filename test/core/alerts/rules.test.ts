/** The thresholds of the alert rules. `test/node/alerts/alerts.sim.test.ts` causes each problem in a whole cluster. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import {
  credentialExpiring,
  certificateOrderFailing,
  hostCertificateExpiring,
  quorumAtRisk,
  quorumLost,
} from '../../../src/core/alerts/cluster-rules.ts'
import { backupFailed } from '../../../src/core/alerts/backup-rules.ts'
import { hostErrors } from '../../../src/core/alerts/host-rules.ts'
import { jobFailed, jobNotPlaced, scheduleStalled } from '../../../src/core/alerts/job-rules.ts'
import {
  diskFillingUp,
  machineLost,
  subnetSettingsIgnored,
  systemImageOld,
} from '../../../src/core/alerts/machine-rules.ts'
import type { ClusterFacts, JobFacts, Problem, AlertRule } from '../../../src/core/alerts/rule.ts'
import {
  maintenanceStopped,
  maintenanceWaiting,
} from '../../../src/core/alerts/maintenance-rules.ts'
import type { JudgedRoute } from '../../../src/base/network/route-health.ts'
import type { UpgradeRecord } from '../../../src/core/records/schemas/upgrade.ts'
import { operationsOf } from '../../../src/core/upgrade/maintenance.ts'
import { startReboot } from '../../../src/core/upgrade/reboot.ts'
import { rules } from '../../../src/core/alerts/rules.ts'
import { unitFailing, unitNotPlaced } from '../../../src/core/alerts/unit-rules.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { TokenRecord } from '../../../src/core/records/schemas/trust.ts'
import type { ServiceStatus } from '../../../src/core/records/schemas/service.ts'
import { volumeFactsOf } from '../../../src/core/volumes/copies.ts'

const dayMs = 86_400_000
const wallMs = 1000 * dayMs
const healthy: ClusterFacts = {
  wallMs,
  commonWallMs: wallMs,
  machines: [],
  voters: [],
  tokens: [],
  hosts: [],
  subnets: [],
  addresses: [],
  backupTargets: [],
  maintenance: [],
  isStoreFull: false,
  systemImageMaxAgeDays: 90,
  jobs: [],
  schedules: [],
  unplacedUnits: [],
  unplacedInstances: [],
  services: [],
  statusOf: () => undefined,
  requestsOf: () => [],
  volumes: volumeFactsOf({
    volumes: [],
    sets: [],
    operations: [],
    reports: [],
    machines: [],
    nowMs: wallMs,
  }),
  projectOf: () => undefined,
}

const problemsOf = (rule: AlertRule, facts: Partial<ClusterFacts>): Problem[] =>
  [...rule.problems({ ...healthy, ...facts })].filter((each) => each !== undefined)

const machine = (changes: Partial<MachineRecord>): MachineRecord =>
  ({
    id: 'a'.repeat(32),
    name: 'n1',
    address: '10.0.0.1',
    status: 'ready',
    ...changes,
  }) as MachineRecord

t.test(
  'the lost-machine alert names a command that removes a lost machine, and is not raised for a machine that has left',
  async (t) => {
    const lossOf = (changes: Partial<MachineRecord>) =>
      problemsOf(machineLost, { machines: [machine(changes)] })[0]
    t.equal(lossOf({ status: 'left' }), undefined)
    t.match(
      lossOf({ status: 'lost', name: '$(reboot)' })?.description,
      /jangada machine rm a{32} --force$/,
    )
  },
)

t.test(
  'the certificate of a host name raises an alert only well after its renewal was due',
  async (t) => {
    const isRaised = (lifetimeDays: number, daysLeft: number): boolean => {
      const notAfterMs = wallMs + daysLeft * dayMs
      const certificate = {
        name: 'a.test',
        notBeforeMs: notAfterMs - lifetimeDays * dayMs,
        notAfterMs,
      }
      return (
        problemsOf(hostCertificateExpiring, {
          hosts: [{ host: 'a.test', certificate, attempts: undefined }],
        }).length > 0
      )
    }
    t.same([isRaised(365, 15), isRaised(365, 13), isRaised(90, -1)], [false, true, true])
    t.same([isRaised(6, 1.5), isRaised(6, 0.9)], [false, true])
    const failing = (count: number) =>
      problemsOf(certificateOrderFailing, {
        hosts: [
          {
            host: 'a.test',
            certificate: undefined,
            attempts: { failures: { count, lastMs: 0, cause: 'NXDOMAIN' } },
          },
        ],
      })
    t.match(
      [failing(2), failing(3)],
      [{ length: 0 }, [{ description: /a\.test failed: NXDOMAIN/ }]],
    )
  },
)

t.test('a machine that is off raises no alert', async (t) => {
  const conditions = [{ type: 'DiskPressure', status: true, reason: '', message: '', sinceMs: 1 }]
  const lost = machine({ status: 'lost', conditions, certificateExpiresMs: wallMs })
  const off = { ...lost, power: { state: 'off', cause: 'idle', sinceMs: 1 } } as const
  for (const rule of [machineLost, diskFillingUp, credentialExpiring]) {
    const counts = [lost, off].map((each) => problemsOf(rule, { machines: [each] }).length)
    t.same(counts, [1, 0], rule.name)
  }
})

t.test(
  'the quorum is at risk only when a voter is unreachable and one more failure would lose the quorum',
  async (t) => {
    const isAtRisk = (count: number, silent: number): boolean => {
      const voters = Array.from({ length: count }, (_, at) => ({
        id: `${at}`,
        name: `n${at}`,
        isReachable: at >= silent,
      }))
      return problemsOf(quorumAtRisk, { voters }).length > 0
    }
    t.same([isAtRisk(1, 0), isAtRisk(3, 0), isAtRisk(5, 1)], [false, false, false])
    t.same([isAtRisk(3, 1), isAtRisk(5, 2)], [true, true])
  },
)

t.test(
  'a full store is reported like a full disk, and the conditions of a lost machine are outdated',
  async (t) => {
    const conditions = [{ type: 'DiskPressure', status: true, reason: '', message: '', sinceMs: 1 }]
    const machines = [machine({ status: 'lost', conditions })]
    t.match(problemsOf(diskFillingUp, { machines, isStoreFull: true }), {
      0: { subject: 'store' },
      1: { isOutdated: true },
    })
  },
)

t.test('a certificate or token is reported two weeks before it expires', async (t) => {
  const token = (name: string | undefined, daysLeft: number, lifetimeDays: number): TokenRecord => {
    const expiresMs = wallMs + daysLeft * dayMs
    return { name, expiresMs, createdMs: expiresMs - lifetimeDays * dayMs } as TokenRecord
  }
  const facts = {
    machines: [13, 15].map((days) =>
      machine({ name: `n${days}`, certificateExpiresMs: wallMs + days * dayMs }),
    ),
    tokens: [
      token('alice', 13, 365),
      token('bob', 15, 365),
      token('guest', 1, 2),
      token(undefined, 1, 365),
    ],
  }
  const [first, second, third] = problemsOf(credentialExpiring, facts)
  t.equal(first?.summary, 'the certificate of n13 expires soon')
  t.match(second?.description, 'jangada token rm alice')
  t.notMatch(second?.summary, 'alice', 'the summary is public, so it omits the name')
  t.equal(third, undefined, 'a short-lived or nameless token is meant to expire')
  const aYearAhead = { ...facts, wallMs: wallMs + 365 * dayMs }
  t.equal(
    problemsOf(credentialExpiring, aYearAhead).length,
    2,
    'expiry is judged by the majority of clocks, even if the clock of the leader is a year ahead',
  )
})

t.test('a service is failing if its status says so, or if it restarted recently', async (t) => {
  const problemOf = (changes: Partial<ServiceStatus>): Problem | undefined => {
    const status = { service: 'a@.service', phase: 'ready', ...changes } as ServiceStatus
    return problemsOf(unitFailing, { services: [status] })[0]
  }
  const unit = 'a@1.service'
  const waitsFor = { unit, hash: 'h', kind: 'failure', reason: 'secret output' } as const
  t.equal(problemOf({}), undefined)
  t.equal(problemOf({ lastRestart: { unit, atMs: wallMs - 61_000 } }), undefined)
  t.match(problemOf({ lastRestart: { unit, atMs: wallMs } })?.description, 'again and again')
  t.equal(problemOf({ phase: 'progressing', waitsFor }), undefined)
  t.equal(problemOf({ phase: 'blocked', waitsFor: { ...waitsFor, kind: 'dependency' } }), undefined)
  for (const phase of ['paused', 'blocked'] as const) {
    const problem = problemOf({ phase, waitsFor })
    t.match(problem, { subject: 'a@.service', description: /has failed.*jangada ps a@.service/ })
    t.notMatch(JSON.stringify(problem), /secret|isOutdated/)
  }
  const withoutMachine = problemOf({ phase: 'blocked', waitsFor: { ...waitsFor, kind: 'machine' } })
  t.equal(withoutMachine?.isOutdated, true, 'a lost machine neither fires nor resolves the alert')
})

const job = (name: string, changes: Partial<JobFacts>): JobFacts =>
  ({ name, state: 'running', message: '', running: 0, createRevision: 1, ...changes }) as JobFacts

t.test('the failed jobs of a schedule share one alert, until a later job succeeds', async (t) => {
  const subjectsAfter = (...states: JobFacts['state'][]): string[] => {
    const jobs = states.map((state, at) =>
      job(`backup-${at}`, { state, schedule: 'backup', createRevision: at + 1 }),
    )
    return problemsOf(jobFailed, { jobs: jobs.toReversed() }).map(({ subject }) => subject)
  }
  t.same(subjectsAfter('succeeded', 'failed', 'failed', 'stopped', 'running'), ['schedule:backup'])
  t.same(subjectsAfter('failed', 'succeeded'), [])
})

t.test('a verification that never ends is a problem after a week', async (t) => {
  const countAfter = (days: number): number =>
    problemsOf(backupFailed, {
      backupTargets: [{ key: 'a', dueMs: 0, verification: { dueMs: 0 } }],
      commonWallMs: days * 86_400_000,
    }).length
  t.same([countAfter(6), countAfter(8)], [0, 1])
})

t.test('a schedule is stalled after one failed run, or three skipped ones', async (t) => {
  const countAfter = (outcome: 'failed' | 'skipped', skips: number): number => {
    const lastRun = { scheduledMs: 0, outcome, reason: '' }
    return problemsOf(scheduleStalled, {
      schedules: [{ name: 'backup', jobs: [], lastRun, skips }],
    }).length
  }
  t.same([countAfter('failed', 0), countAfter('skipped', 2), countAfter('skipped', 3)], [1, 0, 1])
})

t.test('unplaced instances raise no alert while other instances of their job run', async (t) => {
  const jobs = [job('busy', { running: 1 }), job('stuck', {})]
  const unplacedInstances = ['busy', 'stuck', 'stuck'].map((name) => ({
    job: name,
    unit: '',
    reason: '',
    boundTo: [],
  }))
  const summaries = problemsOf(jobNotPlaced, { jobs, unplacedInstances }).map(
    ({ summary }) => summary,
  )
  t.same(summaries, ['the job stuck finds no machine'])
})

t.test('a blocked job raises no second alert about its unplaced instances', async (t) => {
  const jobs = [job('full', { isBlocked: true })]
  const unplacedInstances = [{ job: 'full', unit: '', reason: '', boundTo: [] }]
  t.same(problemsOf(jobNotPlaced, { jobs, unplacedInstances }), [])
})

t.test('the settings of a subnet are ignored on a link with another prefix length', async (t) => {
  const settings = { v: 1, subnet: '10.77.0.0/24', router: '10.77.0.1' } as const
  const problemsOn = (subnet: string, changes: Partial<MachineRecord> = {}, more = {}) => {
    const dhcpSubnets = [{ subnet, nameServers: [] }]
    const machines = [machine({ roleCeiling: 'voter', dhcpSubnets, ...changes })]
    return problemsOf(subnetSettingsIgnored, { machines, subnets: [{ ...settings, ...more }] })
  }
  t.match(problemsOn('10.77.0.0/23'), [
    { description: /subnet unset 10.77.0.0\/24.*subnet set 10.77.0.0\/23/, isOutdated: false },
  ])
  t.match(problemsOn('10.77.0.128/25', { status: 'lost' }), [{ isOutdated: true }])
  t.same(problemsOn('10.77.0.0/24'), [])
  t.same(problemsOn('10.77.1.0/25'), [])
  t.same(problemsOn('10.77.0.0/23', { status: 'left' }), [])
  t.same(problemsOn('10.77.0.0/23', { roleCeiling: 'worker' }), [], 'a worker serves no DHCP')
  t.same(problemsOn('10.77.0.0/23', {}, { relays: ['10.77.0.1'] }), [])
})

t.test('a reboot or an upgrade that has failed or waits is a problem of no machine', async (t) => {
  const started = startReboot({ reboot: undefined, upgrades: [], lost: [] }, ['a'], 0)
  const subjects = (state: 'running' | 'failed' | 'done', reason: string) => {
    const progress = { state, reason, machine: 'a' }
    const records = { reboot: { ...started, ...progress }, upgrades: [progress as UpgradeRecord] }
    const maintenance = [...operationsOf(records)]
    return [maintenanceStopped, maintenanceWaiting].map((rule) =>
      problemsOf(rule, { maintenance }).map((each) => each.machine ?? each.subject),
    )
  }
  t.same(subjects('failed', 'denied'), [['reboot', 'upgrade'], []])
  t.same(subjects('running', 'no room'), [[], ['reboot:a', 'upgrade:a']])
  t.same(subjects('running', ''), [[], []])
  t.same(subjects('done', 'no room'), [[], []])
})

t.test('the documentation has each rule with its severity and its hold time', async (t) => {
  const page = readFileSync(new URL('../../../docs/how-to/alerts.md', import.meta.url), 'utf8')
  const documented = [...page.matchAll(/^\| `(Jangada\w+)` \| (\w+) \| (\d+) s \|/gm)]
  t.same(
    documented.map((row) => row.slice(1).join(' ')).toSorted(),
    [...rules, quorumLost]
      .map(({ name, severity, forMs }) => `${name} ${severity} ${forMs / 1000}`)
      .toSorted(),
  )
})

t.test('each old system image is one problem, while a ready machine runs it', async (t) => {
  const running = (days: number, status = 'ready') =>
    ({
      status,
      imageDate: new Date(wallMs - days * dayMs).toISOString().slice(0, 10),
    }) as MachineRecord
  const machines = [running(90), running(91), running(91), running(200, 'lost')]
  const found = [...systemImageOld.problems({ ...healthy, machines })]
  t.match(found, [{ subject: machines[1]?.imageDate }])
  t.equal(found.length, 1)
})

t.test('errors raise an alert if they are a tenth of enough requests, and last', async (t) => {
  const routes = [
    { host: 'shop.test', path: '/', services: ['web@.service'] } as unknown as JudgedRoute,
  ]
  const verdict = (perStep: number, ...shares: number[]): string => {
    const requestsOf = () => shares.map((share) => [perStep * (1 - share), 0, 0, perStep * share])
    const [problem] = problemsOf(hostErrors, { routes, requestsOf })
    if (problem === undefined) return 'resolves'
    return problem.isOutdated ? 'stays' : 'fires'
  }
  t.equal(verdict(50, 0, 0, 0, 0.3, 0.3, 0.3), 'fires')
  t.equal(verdict(50, 0.05, 0.05, 0.05), 'resolves')
  t.equal(verdict(0, 0, 0, 0), 'resolves')
  t.equal(verdict(50, 0, 0, 0, 0, 1, 1), 'stays', 'a hiccup')
  t.equal(verdict(2, 1, 1, 1, 1, 1, 1), 'stays', 'too few requests')
  t.equal(verdict(50), 'stays', 'a new leader')
})

t.test('units and jobs that wait while a machine is woken raise no alert', async (t) => {
  const unit = { unit: 'etl@1.service', job: 'etl', reason: 'no machine fits', boundTo: [] }
  const jobs = [{ name: 'etl', running: 0 } as JobFacts]
  for (const rule of [unitNotPlaced, jobNotPlaced]) {
    const firesWith = (state: 'off' | 'waking', cause: 'idle' | 'lost'): boolean => {
      const machines = [machine({ status: 'lost', power: { state, cause, sinceMs: 0 } })]
      const facts = { machines, jobs, unplacedUnits: [unit], unplacedInstances: [unit] }
      return problemsOf(rule, facts).some(({ isOutdated }) => isOutdated !== true)
    }
    t.notOk(firesWith('waking', 'idle'))
    t.ok(firesWith('off', 'idle'), 'no machine would help')
    t.ok(firesWith('waking', 'lost'), 'a power cycle may not help')
  }
})
