const byte = String.raw`(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)`
const ipv4 = new RegExp(`^${byte}(?:[.]${byte}){3}$`)

/** An IPv4 or IPv6 address with an optional prefix length, in a form that every parser reads alike. */
export function isAddressRange(text: string): boolean {
  const [, address = '', bits = '0'] = /^([\da-f.:]+)(?:\/(0|[1-9]\d*))?$/i.exec(text) ?? []
  if (address.includes('.')) return ipv4.test(address) && Number(bits) <= 32
  return URL.canParse(`http://[${address}]`) && Number(bits) <= 128
}
