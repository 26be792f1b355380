/** Prepares other people's Quadlet files for a comparison. */
import { parseContainerUnit } from '../../src/core/units/container-unit.ts'
import { image } from './forms.ts'

/** Without other Quadlet files and the directories of a user, and without the lines that Jangada still refuses. */
export function acceptedPartOf(text: string): string {
  const lines = text
    .replaceAll(/%[htE]/g, '/srv/home')
    .replaceAll(/^((?:Network|Volume|Image)=[^:\n]+)\.(?:network|volume|image|build)\b/gm, '$1')
    .split('\n')
  for (let round = 0; round < 5; round += 1) {
    const result = parseContainerUnit('web@1.service', lines.join('\n'), { isNew: true })
    for (const { line } of result.ok ? [] : result.problems) {
      let at = line - 1
      while (lines[at]?.trimEnd().endsWith('\\') === true) lines[at++] = ''
      if (at >= 0 && !lines[at]?.startsWith('Image=')) lines[at] = ''
    }
  }
  return lines.join('\n')
}

/**
 * Only the `[Container]` section, with the probe as its only program. Paths, networks and secrets are replaced by ones
 * that the host has. Lines that need hardware, a port, a registry or a security module are removed.
 */
export function runnablePartOf(text: string): string {
  const section = /^\[Container\]\s*$(.*?)(?=^\[|(?!.))/ms.exec(text)?.[1] ?? ''
  const networks = ['web', 'two']
  const replaced = section
    .replaceAll(/\\\s*\n\s*/g, '')
    .replaceAll(
      /^(?:Image|Entrypoint|PublishPort|Pull|AddDevice|IP6?|SeccompProfile|AppArmor)=.*/gm,
      '',
    )
    // The conmon of conda-forge cannot write to the journal.
    .replaceAll(/^Log(?:Driver=journald|Opt=tag=).*/gm, '')
    .replaceAll(
      /^(?:PodmanArgs=.*--(?:device|gpus|privileged)|Mount=.*type=bind|Network=container:|Secret=(?!.*target=)).*/gm,
      '',
    )
    .replaceAll(/^Volume=\/[^:\n]*:(?!\/(?:etc|dev|proc|sys|bin)\b)/gm, 'Volume=/srv/probe:')
    .replaceAll(/^Volume=\/(?!srv\/probe:).*:.*/gm, '')
    .replaceAll(/^EnvironmentFile=.*/gm, 'EnvironmentFile=/srv/probe/web.env')
    .replaceAll(/^Secret=[^,\n]*/gm, 'Secret=web')
    .replaceAll(/^WorkingDir=.*/gm, 'WorkingDir=/var')
    .replaceAll(/^(User|Group|GroupAdd)=[a-z].*/gm, '$1=web')
    .replaceAll(/^Network=(?!host|none|podman|bridge).*/gm, () => {
      const network = networks.shift()
      return network === undefined ? '' : `Network=${network}`
    })
  return `[Container]\nImage=${image}${replaced}\n`
}
