/** The environment variables that a machine provides to its units, both containers and host units. */

/** Variables that every machine sets to its own address. Values in a unit file or an environment file override them. */
export const machineVariables: readonly string[] = ['COREOS_PRIVATE_IPV4', 'COREOS_PUBLIC_IPV4']

/**
 * The `docker run` commands of host units get this file with `--env-file`. It lists the names of `machineVariables`,
 * and Docker takes the values from its environment.
 */
export const machineVariablesFile = '/run/jangada-addresses.env'
