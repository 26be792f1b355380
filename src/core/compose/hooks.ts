/** `pre_start`, `post_start` and `pre_stop`. They become the hooks of the unit file (`core/units/hooks.ts`). */
import { isImageReference } from '../units/docker/run.ts'
import { instanceLabel } from '../units/hooks.ts'
import { lookupAt } from './load.ts'
import type { HookPlan, ServiceContext } from './plan.ts'
import { wordsOf } from './process.ts'
import type { Field } from './values.ts'

/** Call this after `deploy` and `x-schedule` were read. */
export function readHooks(context: ServiceContext): void {
  const { service, plan } = context
  if (plan.stopTimeoutSeconds === 0)
    service.get('pre_stop').warnIfSet('its time limit is stop_grace_period, which is 0')
  plan.hooks = (['pre_start', 'post_start', 'pre_stop'] as const).flatMap((key) => {
    if (plan.schedule !== undefined) service.get(key).warnIfSet('a scheduled job runs no hooks')
    return service
      .get(key)
      .items()
      .map((item) => readHook(context, key, item))
  })
}

/** Undefined means the image of the service. A built image does not have the name that the file gives it. */
function readHookImage({ root, service }: ServiceContext, field: Field): string | undefined {
  const image = field.nonEmpty.text()
  if (image === undefined || image === service.get('image').text()) return undefined
  for (const [name, other] of root.get('services').entries()) {
    if (other.get('build').isSet && other.get('image').text() === image)
      field.warn(`${image} is pulled. A hook cannot use the image that ${name} builds`)
  }
  return image
}

function readHook(context: ServiceContext, key: HookPlan['key'], hook: Field): HookPlan {
  const { project, plan } = context
  const command = wordsOf(hook.get('command'))
  const flags = hook.get('privileged').boolean() === true ? ['--privileged'] : []
  for (const [flag, name] of Object.entries({ '--user': 'user', '--workdir': 'working_dir' })) {
    const value = hook.get(name).text()
    if (value) flags.push(flag, value)
  }
  for (const [name, field] of hook.get('environment').entries()) {
    const value = field.text() ?? lookupAt(project, field.at)(name)
    if (value !== undefined) flags.push('--env', `${name}=${value}`)
  }
  const isPreStart = key === 'pre_start'
  const image = isPreStart ? readHookImage(context, hook.get('image')) : undefined
  const isShared = isPreStart && hook.get('per_replica').boolean() !== true
  hook.rejectOtherKeys()
  if (!isPreStart && command.length === 0) hook.error('"command" is missing')
  if (image !== undefined && !isImageReference(image))
    hook.error(`"${image}" is not the name of an image`)
  const runsOnce = isShared && plan.replicas !== 'global'
  if (runsOnce) flags.push('--label', `${instanceLabel}=1`)
  else if (isShared)
    hook.warn(
      'a global service runs this on every machine, at the same time. If that is intended, write "per_replica: true"',
    )
  return { key, flags, image, command, runsOnce }
}
