/**
 * The output of `npm test`: one line for each group of files, and every failure as soon as it happens. The log file
 * has a line for each file. On a terminal, the last line shows the progress of the groups that run.
 */
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { root, seconds } from './project.mjs'

const clearLine = '\r\x1b[K'

const noCounts = () => ({ files: 0, passed: 0, failed: 0, skipped: 0 })

function resultLine(name, { passed, failed, skipped }, time) {
  const counts = `${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}`
  return `${failed === 0 ? 'ok    ' : 'FAILED'} ${name}: ${counts}, ${time}`
}

export class TestReport {
  #logFile
  #output
  #startMs = Date.now()
  #total = noCounts()
  #runningGroups = new Set()

  /** Empties `logFile`. */
  constructor(logFile, output = process.stdout) {
    this.#logFile = logFile
    this.#output = output
    mkdirSync(path.dirname(logFile), { recursive: true })
    writeFileSync(logFile, '')
  }

  /** Returns the group, for `addFile` and `endGroup`. Several groups may run at the same time. */
  beginGroup(name, fileCount) {
    const group = { name, fileCount, startMs: Date.now(), counts: noCounts() }
    this.#runningGroups.add(group)
    this.#showProgress()
    return group
  }

  /** Takes a result of `TapReader`. */
  addFile(group, file) {
    const { name, ms, passed, failed, skipped, failureLines } = file
    this.#count(group, { files: 1, passed, failed, skipped })
    const line = resultLine(name, file, `${(ms / 1000).toFixed(1)} s`)
    if (failed === 0) this.#log(line)
    else for (const each of [line, ...failureLines]) this.#print(each)
    this.#showProgress()
  }

  /** A process that crashed or was interrupted counts as a failure, even if no assertion has failed. */
  endGroup(group, exitCodes) {
    const { name, counts, startMs } = group
    const code = exitCodes.find((each) => each !== 0)
    if (code !== undefined && counts.failed === 0) {
      this.#count(group, { failed: 1 })
      this.#print(`a test process ended with code ${code}`)
    }
    this.#print(resultLine(`${name} (${filesText(counts.files)})`, counts, seconds(startMs)))
    this.#runningGroups.delete(group)
    this.#showProgress()
  }

  /** Prints the totals. Returns true when assertions have passed and none has failed. */
  end() {
    const { files, passed, failed } = this.#total
    const logFile = path.relative(root, this.#logFile)
    this.#print(`${filesText(files)} in ${seconds(this.#startMs)}; details are in ${logFile}`)
    this.#print(`${passed} passed, ${failed} failed`)
    return failed === 0 && passed > 0
  }

  #count(group, more) {
    for (const counts of [this.#total, group.counts]) {
      for (const [key, value] of Object.entries(more)) counts[key] += value
    }
  }

  #showProgress() {
    if (!this.#output.isTTY || this.#runningGroups.size === 0) return
    const texts = [...this.#runningGroups].map(
      ({ name, counts, fileCount }) => `${name}: ${counts.files} of ${filesText(fileCount)}`,
    )
    // `clearLine` cannot clear a line that has wrapped.
    const line = `...    ${texts.join('; ')}`.slice(0, (this.#output.columns || 80) - 1)
    this.#output.write(`${clearLine}${line}`)
  }

  #print(line) {
    this.#output.write(`${this.#output.isTTY ? clearLine : ''}${line}\n`)
    this.#log(line)
  }

  #log(line) {
    appendFileSync(this.#logFile, `${line}\n`)
  }
}

const filesText = (count) => (count === 1 ? '1 file' : `${count} files`)
