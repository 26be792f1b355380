/**
 * The actions that a user can run from the dashboard. Each action calls the same API as the CLI command of the same
 * name.
 */
import type {
  BootsPage,
  JobItem,
  MachineLink,
  ProjectService,
  UnitPage,
} from '../node/api/dashboard/views.ts'
import type { Action, Api } from './context.ts'
import { countText } from './format.ts'

type Targets = NonNullable<UnitPage['targets']>
interface Revision {
  readonly number: number
  readonly services: readonly { readonly name: string }[]
  readonly autoscaled: readonly string[]
}

const unitPath = (name: string): string => `/v1/units/${encodeURIComponent(name)}`
const projectPath = (name: string): string => `/v1/projects/${encodeURIComponent(name)}`
const unitsText = (names: readonly string[]): string =>
  names.length === 1 ? String(names[0]) : countText(names.length, 'unit')

/** Stops at the first failure. The error says how many units were already changed. */
async function forEachUnit(
  names: readonly string[],
  change: (name: string) => Promise<unknown>,
): Promise<void> {
  for (const [done, name] of names.entries()) {
    await change(name).catch((error: Error) => {
      const progress = ` ${done} of ${names.length} units were changed before ${name}.`
      throw new Error(`${error.message}${done === 0 ? '' : progress}`)
    })
  }
}

const setDesired = (api: Api, name: string, desired: string): Promise<unknown> =>
  api('POST', `${unitPath(name)}/state`, { desired })

/**
 * The units that the "Start" button starts. Inactive instances are skipped, because scaling has removed them. If all
 * instances are inactive, none is skipped.
 */
export function startable(targets: Targets): Targets {
  const loaded = targets.filter(({ desired }) => desired !== 'inactive')
  return (loaded.length > 0 ? loaded : targets).filter(
    ({ desired, hasEnded }) => desired !== 'launched' || hasEnded,
  )
}

export function start(targets: Targets): Action {
  const names = targets.map(({ name }) => name)
  // A launched unit has ended, and needs a restart.
  const ended = new Set(
    targets.flatMap(({ name, desired }) => (desired === 'launched' ? name : [])),
  )
  return {
    label: 'Start',
    run: async (api) => {
      await forEachUnit(names, (name) =>
        ended.has(name)
          ? api('POST', '/v1/restarts', { units: [name] })
          : setDesired(api, name, 'launched'),
      )
      return `The cluster starts ${unitsText(names)}.`
    },
  }
}

export const stop = (names: readonly string[]): Action => ({
  label: 'Stop',
  question: {
    title: `Stop ${unitsText(names)}?`,
    text: 'The unit files and the volumes stay in the cluster.',
  },
  run: async (api) => {
    await forEachUnit(names, (name) => setDesired(api, name, 'loaded'))
    return `The cluster stops ${unitsText(names)}.`
  },
})

const instancesOf = (template: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => template.replace('@', `@${at + 1}`))

/**
 * The number of instances that are not inactive. Defined only if they are numbered from 1 without a gap: with other
 * names, such as `web@8080`, scaling by number would affect the wrong instances.
 */
export function instanceCount(template: string, targets: Targets): number | undefined {
  const names = new Set(
    targets.flatMap(({ name, desired }) => (desired === 'inactive' ? [] : name)),
  )
  return instancesOf(template, names.size).every((name) => names.has(name)) ? names.size : undefined
}

/** Starts the instances 1 to `count`, and unloads those with higher numbers. */
export function scaleTemplate(template: string, targets: Targets, count: number): Action {
  const launched = new Set(
    targets.flatMap(({ name, desired }) => (desired === 'launched' ? name : [])),
  )
  const missing = instancesOf(template, count).filter((name) => !launched.has(name))
  const surplus = instancesOf(template, instanceCount(template, targets) ?? 0).slice(count)
  const question = {
    title: `Scale ${template} to ${count}?`,
    text: `This stops ${unitsText(surplus)}.`,
  }
  return {
    label: 'Scale',
    ...(surplus.length > 0 && { question }),
    run: async (api) => {
      await forEachUnit(missing, (name) => api('PUT', unitPath(name), { desired: 'launched' }))
      await forEachUnit(surplus, (name) => setDesired(api, name, 'inactive'))
      return `The cluster scales ${template} to ${countText(count, 'instance')}.`
    },
  }
}

export function scaleService(
  { project, service, replicas: before }: ProjectService,
  replicas: number,
): Action {
  const removed = countText(Number(before) - replicas, 'container')
  const question = { title: `Scale ${service} to ${replicas}?`, text: `This removes ${removed}.` }
  return {
    label: 'Scale',
    ...(replicas < Number(before) && { question }),
    run: async (api) => {
      const current = await api<Revision>('GET', `${projectPath(project)}/revision`)
      if (current.autoscaled.includes(service)) {
        throw new Error(
          `An autoscaler sets the number of ${service}. See "jangada service autoscale ls".`,
        )
      }
      const services = current.services.map((each) =>
        each.name === service ? { ...each, replicas } : each,
      )
      await api('PUT', projectPath(project), {
        services,
        start: [service],
        basedOn: current.number,
      })
      return `The cluster scales ${service} to ${countText(replicas, 'container')}.`
    },
  }
}

/** Fails if the project has had another deployment since the page showed its revisions. */
export const rollBack = ({ project, revisions }: ProjectService, number: number): Action => ({
  label: 'Roll back',
  question: {
    title: `Roll ${project} back to revision ${number}?`,
    text: 'All services of the project are deployed as they were then. The data in volumes does not change.',
  },
  run: async (api) => {
    await api('POST', `${projectPath(project)}/rollback`, {
      to: number,
      basedOn: revisions[0]?.number,
    })
    return `The cluster deploys revision ${number} of ${project} again.`
  },
})

const jobPath = (name: string): string => `/v1/jobs/${encodeURIComponent(name)}`

export const stopJob = ({ name }: JobItem): Action => ({
  label: 'Stop',
  question: {
    title: `Stop the job ${name}?`,
    text: 'Its running rows are cancelled. The results stay, and a rerun continues the job.',
  },
  run: async (api) => {
    await api('POST', `${jobPath(name)}/stop`)
    return `The cluster stops the job ${name}.`
  },
})

export const rerunJob = ({ name, total, done }: JobItem): Action => ({
  label: 'Rerun',
  question: {
    title: `Rerun ${countText(total - done, 'row')} of the job ${name}?`,
    text: 'The rows that have failed or have not run start again. The rows that are done keep their results.',
  },
  run: async (api) => {
    await api('POST', `${jobPath(name)}/rerun`)
    return `The job ${name} runs again.`
  },
})

export const removeJob = ({ name }: JobItem): Action => ({
  label: 'Remove',
  question: { title: `Remove the job ${name}?`, text: 'This deletes all its results.' },
  run: async (api) => {
    await api('DELETE', jobPath(name))
    return `The job ${name} is removed.`
  },
})

export const drain = ({ id, name }: MachineLink): Action => ({
  label: 'Drain',
  question: {
    title: `Drain ${name}?`,
    text: 'Its units move to other machines. Each keeps running until its replacement runs.',
  },
  run: async (api) => {
    await api('POST', `/v1/machines/${id}/drain`, {})
    return `The units of ${name} move to other machines.`
  },
})

export const undrain = ({ id, name }: MachineLink): Action => ({
  label: 'End drain',
  run: async (api) => {
    await api('POST', `/v1/machines/${id}/undrain`)
    return `${name} accepts units again.`
  },
})

/** The request includes the key hash that the page has shown, so a machine with any other key is not admitted. */
export function admit(machine: NonNullable<BootsPage['pending']>['items'][number]): Action {
  const { id, name, keyHash, isReplacement, mayVote } = machine
  const warnings = [
    isReplacement ? 'It replaces a machine that had another key. ' : '',
    mayVote ? 'It may become a voter, which can read and change everything. ' : '',
  ]
  return {
    label: 'Admit',
    question: {
      title: `Admit ${name}?`,
      text: `${warnings.join('')}Check that its console shows the key ${keyHash}.`,
    },
    run: async (api) => {
      await api('POST', `/v1/machines/${id}/admit`, { keyHash })
      return `${name} is admitted.`
    },
  }
}
