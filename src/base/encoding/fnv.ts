/** FNV-1a, 32 bits: a fast hash that spreads similar texts, and protects against nobody. */

/** Every version of Jangada must compute the same value. */
export function fnv1a(text: string): number {
  let value = 0x811c9dc5
  for (let at = 0; at < text.length; at += 1) {
    value = Math.imul(value ^ text.charCodeAt(at), 0x01000193) >>> 0
  }
  return value
}
