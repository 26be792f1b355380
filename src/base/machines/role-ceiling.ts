/**
 * The highest role that a machine's admission allows. A `voter` is allowed to vote, lead, sign certificates and boot
 * other machines. A `worker` only runs units.
 */
export type RoleCeiling = 'worker' | 'voter'
