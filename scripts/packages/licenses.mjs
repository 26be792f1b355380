/** Collects the notices that the licences of bundled software require in every copy. */
import { readFileSync, readdirSync } from 'node:fs'
import { inRoot } from '../lib/project.mjs'

/** The licence files of the npm packages in `directories`, as one text. */
export function licenseText(directories) {
  const notices = [...directories].sort().map((directory) => {
    const read = (file) => readFileSync(inRoot(directory, file), 'utf8').trim()
    const { name, version, license = 'see below' } = JSON.parse(read('package.json'))
    const files = readdirSync(inRoot(directory)).filter((file) =>
      /^(licen[cs]e|copying|notice)/i.test(file),
    )
    return [`==== ${name} ${version} (${license}) ====`, ...files.sort().map(read)].join('\n\n')
  })
  return `${notices.join('\n\n')}\n`
}
