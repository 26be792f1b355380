/** The unit files that the simulation runs: with and without placement rules, and a template. */
import type { MachineId } from '../../../src/base/ids.ts'

const serviceSection = (flags: string, image: string): string => `[Service]
Restart=always
RestartSec=1
TimeoutStartSec=0
TimeoutStopSec=2
ExecStart=/usr/bin/docker run ${flags} ${image}
`

/**
 * With this flag, a container ends on SIGTERM. The units `slow` and `alone-slow` lack it, so stopping them
 * takes the whole grace period.
 */
const init = '--init'
const neverPull = '--pull never'
/** The registry has this image. Machines must pull it. */
export const pulledImage = 'registry.example/app:1'
/** This unit pulls the image at each start. */
export const pulledUnit = 'pulled.service'

export interface UnitFile {
  readonly name: string
  readonly file: string
}

export function unitFiles(pinnedTo: MachineId): readonly UnitFile[] {
  const unit = (name: string, rules: string, flags = init): UnitFile => ({
    name,
    file:
      serviceSection(`${neverPull} ${flags}`, 'busybox:jangada') +
      (rules === '' ? '' : `\n[X-Fleet]\n${rules}\n`),
  })
  return [
    unit('report.service', ''),
    unit('slow.service', '', ''),
    unit('cache.service', ''),
    unit('web.service', 'MachineOf=cache.service'),
    unit('db-a.service', 'Conflicts=db-*.service'),
    unit('db-b.service', 'Conflicts=db-*.service'),
    unit('fast.service', 'MachineMetadata=disk=ssd'),
    unit('here.service', `MachineID=${pinnedTo}`),
    unit('everywhere.service', 'Global=true'),
    unit('alone.service', 'Fencing=stop\nFencingTimeout=2s'),
    unit('alone-slow.service', 'Fencing=stop\nFencingTimeout=5s\nFencingGrace=1s', ''),
    unit('hello@.service', ''),
    { name: pulledUnit, file: serviceSection(`--pull always ${init}`, pulledImage) },
  ]
}

/** Returns the unit with a changed file. Each `edit` gives different content. */
export const editedFile = ({ name, file }: UnitFile, edit: number): UnitFile => ({
  name,
  file: file.replace('[Service]\n', `[Service]\nEnvironment=EDIT=${edit}\n`),
})

export const instances = [1, 2, 3, 4].map((number) => `hello@${number}.service`)
