/**
 * The actions that a user can run from the dashboard. Each action calls the same API as the CLI command of the same
 * name.
 */
import type {
  BootsPage,
  History,
  JobItem,
  MachineLink,
  ProjectService,
  RevisionItem,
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

export const launchedOf = (targets: Targets): string[] =>
  targets.flatMap(({ name, desired }) => (desired === 'launched' ? name : []))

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
  const ended = new Set(launchedOf(targets))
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

export const restart = (names: readonly string[]): Action => ({
  label: 'Restart',
  question: {
    title: `Restart ${unitsText(names)}?`,
    text: 'Each unit gets a new container, in its turn.',
  },
  run: async (api) => {
    await api('POST', '/v1/restarts', { units: names })
    return `The cluster restarts ${unitsText(names)}.`
  },
})

const projectQuestions = {
  Start: undefined,
  Restart:
    'A service without update settings replaces all of its containers at once. The others take turns.',
  Stop: 'The revisions and the volumes stay in the cluster.',
}

/** Acts on one service of a project, or on all of them. */
export function changeProject(
  label: keyof typeof projectQuestions,
  project: string,
  service?: string,
): Action {
  const verb = label.toLowerCase()
  const text = projectQuestions[label]
  const name = service === undefined ? project : `${project} / ${service}`
  return {
    label,
    ...(text !== undefined && { question: { title: `${label} ${name}?`, text } }),
    run: async (api) => {
      await api('POST', `${projectPath(project)}/${verb}`, { services: [service ?? []].flat() })
      return `The cluster ${verb}s ${name}.`
    },
  }
}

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
  const launched = new Set(launchedOf(targets))
  const missing = instancesOf(template, count).filter((unit) => !launched.has(unit))
  const surplus = instancesOf(template, instanceCount(template, targets) ?? 0).slice(count)
  const text =
    surplus.length > 0 ? `This stops ${unitsText(surplus)}.` : `This starts ${unitsText(missing)}.`
  return {
    label: 'Scale',
    question: { title: `Scale ${template} to ${count}?`, text },
    run: async (api) => {
      await forEachUnit(missing, (unit) => api('PUT', unitPath(unit), { desired: 'launched' }))
      await forEachUnit(surplus, (unit) => setDesired(api, unit, 'inactive'))
      return `The cluster scales ${template} to ${countText(count, 'instance')}.`
    },
  }
}

export function scaleService(
  { project, service, replicas: before }: ProjectService,
  replicas: number,
): Action {
  const added = replicas - Number(before)
  const change = `This ${added < 0 ? 'removes' : 'adds'} ${countText(Math.abs(added), 'container')}.`
  return {
    label: 'Scale',
    question: {
      title: `Scale ${project} / ${service} to ${replicas}?`,
      text: `${change} The next deployment restores the number in the Compose file.`,
    },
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
      return `The cluster scales ${project} / ${service} to ${countText(replicas, 'container')}.`
    },
  }
}

/** Fails if there has been another deployment since the page showed the history. */
export function rollBack(
  { of, name, revisions }: History,
  { number, outcome }: RevisionItem,
): Action {
  const text = `${of === 'projects' ? 'All services of the project are' : 'Its units are'} deployed as they were then. The data in volumes does not change.`
  const warning = `This revision ${outcome === 'failed' ? 'has failed' : 'has never become ready'}.`
  return {
    ...(outcome === 'succeeded'
      ? {
          label: 'Roll back',
          question: { title: `Roll ${name} back to revision ${number}?`, text },
        }
      : {
          label: 'Retry',
          isRisky: true,
          question: { title: `Retry revision ${number} of ${name}?`, text: `${warning} ${text}` },
        }),
    run: async (api) => {
      const body = { to: number, basedOn: revisions[0]?.number }
      await api('POST', `/v1/${of}/${encodeURIComponent(name)}/rollback`, body)
      return `The cluster deploys revision ${number} of ${name} again.`
    },
  }
}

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
