/** Bounds the Compose text that a project's revision keeps. The client and the node both apply the bound. */
import { utf8 } from '../../base/encoding/bytes.ts'
import { composeTextBytesMax } from '../../base/units/projects.ts'

/** Leaves out each `composeText` that no longer fits into `composeTextBytesMax`. The text is only for people to read. */
export function withFittingTexts<Service extends { readonly composeText?: string }>(
  services: readonly Service[],
): Service[] {
  let bytesLeft = composeTextBytesMax
  return services.map((service) => {
    const { composeText = '', ...rest } = service
    const bytes = utf8(JSON.stringify(composeText)).length
    if (composeText === '' || bytes > bytesLeft) return rest as Service
    bytesLeft -= bytes
    return service
  })
}
