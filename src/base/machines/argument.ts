/** Formats a machine as an argument for a suggested command. */

/**
 * Returns the machine's name, or its id if the name is not a plain word. Each machine chooses its
 * own name, so root on a worker could use a shell command as the name, and wait for an operator to paste it.
 */
export const shellSafeMachineName = ({
  id,
  name,
}: {
  readonly id: string
  readonly name: string
}): string => (/^[0-9A-Za-z][0-9A-Za-z._-]*$/.test(name) ? name : id)

/**
 * The command that confirms that a removed machine is off, so that its units can start elsewhere. It uses the id,
 * because a new machine may reuse the name.
 */
export const confirmOffCommand = (id: string): string =>
  `jangada machine rm ${id} --force --confirm-off`
