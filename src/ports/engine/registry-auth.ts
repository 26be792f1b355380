/** The credentials that the container engine sends to a registry when it pulls. */

export type RegistryAuth =
  | { readonly username: string; readonly password: string }
  /** A token from a credential helper, instead of a password. */
  | { readonly identityToken: string }

/**
 * The credentials for `registry` (a name as `registryOfImage` gives it). Undefined when there was no login to
 * this registry: the engine then pulls anonymously. Rejects when credentials exist but cannot be read now.
 * `signal` cancels the request.
 */
export type RegistryCredentials = (
  registry: string,
  signal?: AbortSignal,
) => Promise<RegistryAuth | undefined>
