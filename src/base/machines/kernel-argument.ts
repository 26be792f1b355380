/**
 * Whether `text` is safe as a kernel argument in a boot script: a single word with no special meaning in the boot
 * loader's command line or settings. Arguments that begin with `jangada.` are reserved.
 */
export const isKernelArgument = (text: string): boolean =>
  /^[0-9A-Za-z][!%()*+,./0-9:<=>?@A-Z[\]^_a-z~-]{0,255}$/.test(text) && !text.startsWith('jangada.')
