/** Reads small documents from arbitrary HTTP servers, without the cluster's own protocols. */
export interface UrlReader {
  /**
   * Sends a GET request to an http or https URL. Credentials in the URL are sent as basic authentication. Only the
   * status 200 is a success: redirects are not followed. Never rejects, and ends within `readTimeoutMs`.
   */
  read(url: string): Promise<ReadResult>
}

export const readTimeoutMs = 5000
export const bodyBytesMax = 65_536

export type ReadResult =
  | { readonly kind: 'body'; readonly text: string }
  /** The reason is made of status and error codes, such as `HTTP 503`. It quotes neither the URL nor the response. */
  | { readonly kind: 'failed'; readonly reason: string }
