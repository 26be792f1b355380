/**
 * HTTPS to a server that is authenticated only by the pin of its cluster's CA. The client sends no byte of a
 * request until the server has shown a certificate signed by the pinned CA. The pin is the hash of the CA's
 * SubjectPublicKeyInfo. Certificate dates are not checked, because a machine's clock may be wrong on its first boot.
 * Only a machine that may vote gets the request. If a worker answers, the client goes to a voter that the worker names.
 */
export interface PinnedHttps {
  /**
   * Resolves with the response, even for an HTTP error status. Rejects with JGD_PIN_MISMATCH when the server belongs
   * to another cluster, with JGD_NOT_A_VOTER when a worker leads to no voter, with JGD_UNREACHABLE when the server does not
   * respond in time, or with JGD_TOO_LARGE when the response is too large.
   */
  request(target: PinnedTarget, request: PinnedRequest): Promise<PinnedResponse>
}

export interface PinnedTarget {
  readonly host: string
  readonly port: number
  /** SHA-256 of the CA's SubjectPublicKeyInfo, lower-case hex. */
  readonly pin: string
  /** This machine's own certificate, sent when the server asks for a client certificate. */
  readonly identity?: { readonly privateKeyPem: string; readonly certificatePem: string }
}

export interface PinnedRequest {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  readonly path: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Uint8Array
  /** The limit for the whole exchange. */
  readonly timeoutMs: number
  readonly responseBytesMax: number
}

export interface PinnedResponse {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: Uint8Array
}
