/** Limits the number of unit records that the leader rewrites in one transaction. */

const unitsMax = 100
const charactersMax = 65_536

/** Whether one more unit could take the transaction beyond the limits of the store. `characters` counts the units' files. */
export const isBatchFull = (unitCount: number, characters: number): boolean =>
  unitCount >= unitsMax || characters >= charactersMax
