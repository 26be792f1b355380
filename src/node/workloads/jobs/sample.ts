/** Checks the file of a job before the job exists. */
import { utf8 } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { jobLimits, resultsPath } from '../../../base/units/jobs.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import { mountTargets } from '../../../core/units/privileged-settings.ts'
import { jobSection, jobSectionRefusal } from '../../../core/units/sections/job-instance.ts'
import { valuesOfKey } from '../../../core/units/sections/service.ts'
import { parseOptions } from '../../../core/units/syntax/options.ts'
import { unitFileError } from '../units/decisions.ts'

/** Parses `sample`, an instance made from `file`. Throws an error that lists the problems of `file`. */
export function parseSample(
  sample: { name: string; file: string },
  file: string,
  fileName: string,
) {
  const refusal = (line: number, reason: string): JangadaError =>
    unitFileError(fileName, [{ file: fileName, line, reason, code: 'JGD_UNIT_UNSUPPORTED' }])
  if (utf8(file).length > jobLimits.fileBytes) {
    const limit = `${jobLimits.fileBytes / 1024} KiB`
    throw new JangadaError('JGD_TOO_LARGE', `${fileName}: the file of a job can have ${limit}`)
  }
  const { options } = parseOptions(file)
  const reserved = options.find(({ section }) => section === jobSection)
  if (reserved !== undefined) throw refusal(reserved.line, jobSectionRefusal)
  const runAs = valuesOfKey(options, 'X-Fleet', 'RunAs').at(-1)
  if (runAs?.value === 'host') throw refusal(runAs.line, 'a job runs containers: remove RunAs=host')
  const parsed = parseContainerUnit(sample.name, sample.file, {
    file: fileName,
    isNew: true,
    allowsShellSyntax: true,
  })
  if (!parsed.ok) throw unitFileError(fileName, parsed.problems)
  if (mountTargets(parsed).some((target) => /^\/+results\/*$/.test(target))) {
    const reason = `the job mounts its own directory at ${resultsPath}: choose another path`
    throw refusal(parsed.spec.container.line, reason)
  }
  return parsed
}
