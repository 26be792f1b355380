/**
 * The highest role that a machine's admission allows. A `voter` may vote, lead, sign certificates and boot
 * other machines. A `worker` only runs units.
 */
export type RoleCeiling = 'worker' | 'voter'
