/** Sends notifications to servers outside the cluster. No method rejects, and each ends within `sendTimeoutMs`. */
export interface Notifier {
  /** Sends a POST request with a JSON body. Only a status from 200 to 299 is a success: redirects are not followed. */
  post(request: WebhookRequest): Promise<SendResult>
  mail(server: SmtpServer, mail: Mail): Promise<SendResult>
}

export const sendTimeoutMs = 15_000

export interface WebhookRequest {
  /** An http or https URL. A user and password in it are sent as basic authentication. */
  readonly url: string
  readonly body: unknown
  /** The header `Idempotency-Key`. */
  readonly id: string
}

export interface SmtpServer {
  /** `smtp://HOST[:587]`, which uses STARTTLS, or `smtps://HOST[:465]`. */
  readonly url: string
  /** The login is sent only over TLS, to a server with a valid certificate. */
  readonly login?: { readonly username: string; readonly password: string }
}

export interface Mail {
  readonly from: string
  readonly to: readonly string[]
  readonly subject: string
  readonly text: string
  /** The left part of the header `Message-ID`. */
  readonly id: string
}

export type SendResult = { readonly kind: 'accepted' } | SendFailure

export interface SendFailure {
  /**
   * `refused`: the server says that the request is wrong. `unavailable`: a later attempt may succeed. `partial`: a
   * mail server has taken the message for only some recipients.
   */
  readonly kind: 'refused' | 'unavailable' | 'partial'
  /** Made of status and error codes, such as `HTTP 503`. It quotes neither the request nor the response. */
  readonly reason: string
  /**
   * The start of the server's response, without the secrets of the request. The server may be an internal one, so
   * only admins may see this: it belongs in no event and no log.
   */
  readonly response?: string
}

/** For admins. */
export const failureText = ({ reason, response }: SendFailure): string =>
  response ? `${reason}: ${response}` : reason
