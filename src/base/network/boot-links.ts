/** The maximum number of boot links per machine. The machine's record lists their addresses and subnets. */
export const bootLinksMax = 16
