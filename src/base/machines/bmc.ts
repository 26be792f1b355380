/** How to reach a BMC (baseboard management controller), and what it answers. */
import { JangadaError } from '../errors.ts'

export interface BmcAddress {
  readonly protocol: 'ipmi' | 'redfish'
  readonly host: string
  readonly port: number
  readonly user: string
  /** Redfish: the id of the system, if the BMC manages several. */
  readonly system?: string
  /** Redfish: the SHA-256 of the BMC's certificate, in hex. If absent, any certificate is accepted. */
  readonly certificate?: string
  /** A network boot uses the legacy BIOS instead of UEFI. */
  readonly isLegacyBoot?: true
  /** The system UUID that the BMC must report. If absent, any is accepted. */
  readonly uuid?: string
}

export interface BmcState {
  /** False only if the BMC says that the power is off, not while it changes. */
  readonly isOn: boolean
  /** The system UUID as 32 hex digits, in the BMC's byte order. Empty if the BMC reports none. */
  readonly uuid: string
  readonly certificate?: string
}

const defaultPorts = { ipmi: 623, redfish: 443 }

/** Identifies a BMC among those of a cluster, such as `10.0.9.4`, `10.0.9.4:8443` or `10.0.9.4+Blade2`. */
export const bmcName = ({ protocol, host, port, system }: BmcAddress): string =>
  host + (port === defaultPorts[protocol] ? '' : `:${port}`) + (system ? `+${system}` : '')

const bmcUrlForm = 'ipmi://USER@HOST[:PORT] or redfish://USER@HOST[:PORT]'

/** Throws JGD_BAD_REQUEST. The error does not quote `text`, which may contain a password. */
export function parseBmcUrl(text: string): BmcAddress {
  const refusal = (why: string): JangadaError =>
    new JangadaError('JGD_BAD_REQUEST', `the URL of the BMC ${why}`, { hint: 'jangada docs bmc' })
  const form = /^(ipmi|redfish):\/\/([\w.-]{1,64})@([a-z\d][a-z\d.-]{0,200})(?::(\d+))?\/?(\?.*)?$/
  const [, scheme, user, host, portText, query] = form.exec(text) ?? []
  const protocol = scheme === 'ipmi' ? 'ipmi' : 'redfish'
  const port = Number(portText ?? defaultPorts[protocol])
  if (user === undefined || host === undefined || port < 1 || port > 65_535)
    throw refusal(`must have the form ${bmcUrlForm}, without a password`)
  let address: BmcAddress = { protocol, host, port, user }
  for (const [name, value] of new URLSearchParams(query)) {
    const certificate = value.replaceAll(':', '').toLowerCase()
    if (name === 'boot' && value === 'bios') address = { ...address, isLegacyBoot: true }
    else if (protocol === 'redfish' && name === 'system' && /^\w[\w.-]{0,39}$/.test(value))
      address = { ...address, system: value }
    else if (protocol === 'redfish' && name === 'sha256' && /^[\da-f]{64}$/.test(certificate))
      address = { ...address, certificate }
    else throw refusal('takes only boot=bios, and for Redfish system=ID and sha256=FINGERPRINT')
  }
  return address
}

export type BmcErrorCode = `JGD_BMC_${'SILENT' | 'USER' | 'PASSWORD' | 'CHANGED' | 'REFUSED'}`

/** For readers without the scope `admin`: a message may have the BMC's address and user, or quote its answer. */
export const withoutBmcDetails = ({ code }: JangadaError): JangadaError =>
  new JangadaError(code, `its BMC fails with ${code}`)

/** `what` follows "the BMC NAME". */
export const bmcError = (code: BmcErrorCode, address: BmcAddress, what: string): JangadaError =>
  new JangadaError(code, `the BMC ${bmcName(address)} ${what}`)
