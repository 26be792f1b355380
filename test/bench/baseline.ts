/** Lets the rack run a baseline from before the grammar NOUN VERB, such as 5597a1c23. */
import { copyFile, mkdir, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { runOrThrow } from '../../rack/processes/processes.ts'

/** The hosts of a rack see the repository. */
const directory = path.join(import.meta.dirname, '../../.cache/baseline')

/** The copy of such a baseline, for a benchmark that must call it without the translation. */
export const earlierBinary = path.join(directory, 'earlier')

const translation = `#!/bin/sh
case "$1 $2" in
  daemon\\ *) shift; set -- up "$@" ;;
  join\\ *) export JANGADA_TOKEN="$(cat)" ;;
  'token add') shift 2; set -- token create "$@" ;;
  'machine label') shift 2; set -- metadata "$@" ;;
  'cluster set') shift 2; set -- settings "$@" ;;
  'job show') shift 2; set -- job status "$@" ;;
  machine\\ *|cluster\\ *|service\\ *|unit\\ *|boot\\ *) shift ;;
esac
for word; do
  shift
  case $word in --no-start|--no-check) ;; *) set -- "$@" "$word" ;; esac
done
exec '${earlierBinary}' "$@"
`

/** Resolves with `binary`, or with a script that translates the command lines for it. */
export async function withCurrentGrammar(binary: string): Promise<string> {
  if (/^ +daemon /m.test(await runOrThrow([binary, '--help']))) return binary
  const script = path.join(directory, 'jangada')
  await mkdir(directory, { recursive: true })
  await copyFile(binary, earlierBinary)
  await writeFile(script, translation, { mode: 0o755 })
  return script
}
