/** After CA rotations, clients can still use the pins and certificates of at most this many previous CAs. */
export const previousCasMax = 4
