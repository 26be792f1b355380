/**
 * The maximum number of boot links (interfaces on which a machine serves network boot) per machine. The machine's
 * record lists their addresses and subnets.
 */
export const bootLinksMax = 16
