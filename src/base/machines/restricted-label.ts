/**
 * Only operators can set labels with this prefix. An attacker with root on a worker cannot add such a label, and so
 * cannot attract the units that require the label. In Kubernetes, `node-restriction.kubernetes.io/`
 * has the same purpose.
 */
export const restrictedPrefix = 'restricted.'

export const isRestrictedLabel = (label: string): boolean => label.startsWith(restrictedPrefix)
