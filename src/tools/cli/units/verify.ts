import { fromUtf8 } from '../../../base/encoding/bytes.ts'
import { findInvalidUtf8Line, invalidUtf8Reason } from '../../../base/encoding/invalid-utf8.ts'
import type { UnitProblem, UnitWarning } from '../../../core/units/types.ts'
import { defineCommand, usageError } from '../command.ts'
import { printJson } from '../output.ts'
import { unitComment } from '../text-file.ts'
import { unitOfFile } from './unit-names.ts'
import { unitFilePaths } from './unit-arguments.ts'

export const verify = defineCommand({
  command: 'verify <files..>',
  describe: 'Check unit files for errors',
  builder: (yargs) =>
    yargs
      .positional('files', unitFilePaths)
      .example('$0 unit verify web.service hello@.service', '')
      .epilogue('Prints every error and warning with its file and line. No node is needed.'),
  handler: async ({ environment, files, json, setExitCode }) => {
    const results = []
    const missing: string[] = []
    for (const file of files) {
      const bytes = await environment.readBytes(file)
      if (bytes === undefined) {
        missing.push(file)
        continue
      }
      results.push(await verifyFile(file, bytes))
    }
    const hasProblems = results.some(({ ok }) => !ok)
    if (json) printJson(environment, { files: results })
    else {
      for (const { file, hash, cause, problems, warnings, privileged } of results) {
        const kind = cause === null ? 'a container' : 'a host unit'
        if (hash !== null)
          environment.printLines(`${file}: ok, hash ${hash.slice(0, 7)}, runs as ${kind}\n`)
        for (const note of hostUnitNotes(file, cause)) environment.stderr(`${note}\n`)
        for (const problem of problems) environment.stderr(`${problemText(problem)}\n`)
        for (const warning of warnings) environment.stderr(`${warningText(warning)}\n`)
        for (const { line, setting, effect } of privileged) {
          const note = `${locationOf({ file, line })}: note: ${setting} ${effect}`
          environment.stderr(`${note}; a deploy token needs the permission "privileged" for it\n`)
        }
      }
      if (hasProblems) {
        environment.stderr('next: jangada docs units lists the supported keys and flags\n')
      }
    }
    if (missing.length > 0) throw usageError(`no such file: ${missing.join(', ')}`)
    if (hasProblems) setExitCode(1)
  },
})

async function verifyFile(file: string, bytes: Uint8Array) {
  // Imported on demand: the parser of unit files is large, and only this command needs it.
  const { parseUnit } = await import('../../../core/units/unit.ts')
  const { unitHash } = await import('../../../core/units/syntax/options.ts')
  const { privilegedSettings } = await import('../../../core/units/privileged-settings.ts')
  const parsed = parseUnit(unitOfFile(file), fromUtf8(bytes), { file, isNew: true })
  const { ok, warnings } = parsed
  const empty = {
    file,
    ok,
    hash: null,
    runsAs: null,
    cause: null,
    problems: [],
    warnings,
    privileged: [],
  }
  const line = findInvalidUtf8Line(bytes, unitComment)
  if (line !== undefined) {
    const problem: UnitProblem = { file, line, reason: invalidUtf8Reason, code: 'JGD_UNIT_SYNTAX' }
    return { ...empty, ok: false, problems: [problem, ...(parsed.ok ? [] : parsed.problems)] }
  }
  if (!parsed.ok) return { ...empty, problems: parsed.problems }
  const { spec, options } = parsed
  const accepted = { ...empty, hash: unitHash(options), runsAs: spec.runsAs }
  return spec.runsAs === 'host'
    ? { ...accepted, cause: spec.whyNotContainer }
    : { ...accepted, privileged: privilegedSettings({ spec, options }) }
}

const locationOf = ({ file, line }: Pick<UnitWarning, 'file' | 'line'>): string =>
  `${file}${line === 0 ? '' : `:${line}`}`
const hostUnitNotes = (file: string, cause: Omit<UnitWarning, 'file'> | null): string[] =>
  cause === null
    ? []
    : [
        `${locationOf({ file, line: cause.line })}: note: ${cause.reason}`,
        `${file}: note: a host unit needs the setting host-units=on, and a deploy token needs the permission "host-units"`,
      ]
const problemText = (problem: UnitProblem): string =>
  `${locationOf(problem)}: ${problem.reason} (${problem.code})`
const warningText = (warning: UnitWarning): string =>
  `${locationOf(warning)}: warning: ${warning.reason}`
