/** The one name by which people know a unit's container: in the CLI, the dashboard, the logs and `docker ps`. */

/** `shop-web-1` for the unit `shop-web@1.service`, as Docker Compose names it. Other unit types keep their suffix. */
export const containerNameOf = (unit: string): string =>
  unit.replace(/\.service$/, '').replace(/@(?=.)/, '-')

/** Replaces the names of units in a message, except in a command that the message suggests. */
export const withContainerNames = (message: string): string =>
  message.replace(/\b(?:jangada|journalctl|systemctl) [^";]*|[\w@:.-]+/g, (text) => {
    const unit = /^\S+\.service(?=[:.]*$)/.exec(text)?.[0]
    return unit === undefined ? text : shortNameOf(unit) + text.slice(unit.length)
  })

/** Like `containerNameOf`, but also for a template: `web` for `web@.service`. */
export const shortNameOf = (unit: string): string => containerNameOf(unit).replace(/@$/, '')
