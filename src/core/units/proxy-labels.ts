/**
 * The cluster's proxy reads no labels. If a unit with host names had a login in the labels of another proxy, the
 * cluster would serve it without that login.
 */
import { serviceLabelPrefix } from '../../base/protocols/docker-api.ts'
import { cutText } from '../../base/text/text.ts'
import { unknownValue } from './syntax/words.ts'

/**
 * The labels of Traefik, caddy-docker-proxy, nginx-proxy, SWAG, BunkerWeb, EasyHAProxy, Docker Flow Proxy, GoDoxy,
 * Pangolin and Tinyauth. Traefik ignores their case.
 */
const proxyLabel =
  /^(?:traefik|caddy|com\.github\.nginx-proxy|swag|bunkerweb|easyhaproxy|com\.df|proxy(?=\.)|pangolin|tinyauth)(?:[._=]|$)/i
/** It only keeps the operator's own Traefik away, so no rule is lost. */
const optOut = /^traefik\.enable=false$/i

/** The reason why a unit with host names cannot have these labels, each as `KEY=VALUE`. Undefined if it can. */
export function findProxyLabelProblem(labels: readonly string[]): string | undefined {
  const found = labels
    .map((each) =>
      each.startsWith(serviceLabelPrefix) ? each.slice(serviceLabelPrefix.length) : each,
    )
    .find((each) => proxyLabel.test(each) && !optOut.test(each))
  if (found === undefined) return undefined
  // The value may be the hash of a password.
  const key = cutText(found.replace(/=.*$/s, '').replaceAll(unknownValue, '…'), 200)
  return (
    `the label ${key} cannot be used with x-hosts or ServiceHost=: the cluster's proxy reads no labels, so a login in them would protect nothing. ` +
    'Either give the host name to a proxy of your own in front of this service, ' +
    'or remove the host name and publish the ports of your own proxy. See: jangada docs host-names'
  )
}
