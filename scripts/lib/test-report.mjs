/**
 * The output of `npm test`: one line for each group of files, and every failure as soon as it happens. The log file
 * has a line for each file. On a terminal, the last line shows the progress of the current group.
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
  #group = undefined

  /** Empties `logFile`. */
  constructor(logFile, output = process.stdout) {
    this.#logFile = logFile
    this.#output = output
    mkdirSync(path.dirname(logFile), { recursive: true })
    writeFileSync(logFile, '')
  }

  beginGroup(name, fileCount) {
    this.#group = { name, fileCount, startMs: Date.now(), counts: noCounts() }
    this.#showProgress()
  }

  /** Takes a result of `TapReader`. */
  addFile(file) {
    const { name, ms, passed, failed, skipped, failureLines } = file
    this.#count({ files: 1, passed, failed, skipped })
    const line = resultLine(name, file, `${(ms / 1000).toFixed(1)} s`)
    if (failed === 0) this.#log(line)
    else for (const each of [line, ...failureLines]) this.#print(each)
    this.#showProgress()
  }

  /** A process that crashed or was interrupted counts as a failure, even if no assertion has failed. */
  endGroup(exitCodes) {
    const { name, counts, startMs } = this.#group
    const code = exitCodes.find((each) => each !== 0)
    if (code !== undefined && counts.failed === 0) {
      this.#count({ failed: 1 })
      this.#print(`a test process ended with code ${code}`)
    }
    this.#print(resultLine(`${name} (${filesText(counts.files)})`, counts, seconds(startMs)))
  }

  /** Prints the totals. Returns true when assertions have passed and none has failed. */
  end() {
    const { files, passed, failed } = this.#total
    const logFile = path.relative(root, this.#logFile)
    this.#print(`${filesText(files)} in ${seconds(this.#startMs)}; details are in ${logFile}`)
    this.#print(`${passed} passed, ${failed} failed`)
    return failed === 0 && passed > 0
  }

  #count(more) {
    for (const counts of [this.#total, this.#group.counts]) {
      for (const [key, value] of Object.entries(more)) counts[key] += value
    }
  }

  #showProgress() {
    if (!this.#output.isTTY) return
    const { name, counts, fileCount } = this.#group
    this.#output.write(`${clearLine}...    ${name}: ${counts.files} of ${filesText(fileCount)}`)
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
