/** Formats a list of machines, each with a reason (such as why it cannot run a unit), as one line of text. */

/** Limits that keep the line readable. */
const reasonsMax = 3
const machinesMax = 3

/** Returns `n1, n2: the machine drains; n3: …`. */
export function reasonsByMachine(
  machines: readonly { readonly name: string; readonly reason: string }[],
): string {
  const groups = [...Map.groupBy(machines, ({ reason }) => reason)]
  const shown = groups.slice(0, reasonsMax).map(([reason, group]) => {
    const names = group.map(({ name }) => name)
    const more = names.length > machinesMax ? ` and ${names.length - machinesMax} more` : ''
    return `${names.slice(0, machinesMax).join(', ')}${more}: ${reason}`
  })
  return groups.length > reasonsMax ? `${shown.join('; ')}; …` : shown.join('; ')
}

/** For a job instance on a draining machine, the reason that `jangada why` shows begins with this text. */
export const staysToFinishText = 'it stays here until it has finished'

/** The reason that `jangada why` shows for a job instance that has ended. */
export const staysForResultText =
  'it has ended, and stays on its machine until its result is stored ("jangada job show" says what its job waits for)'
