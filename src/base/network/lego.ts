/** The reserved names of the job in which lego answers a DNS challenge. Only the leader starts it. */
export const legoJob = 'jangada-acme'

export const isLegoUnit = (unit: string): boolean => unit.startsWith(`${legoJob}@`)

/** Only that job gets these secrets, whatever their allowlists say. */
export const legoSecrets = {
  /** The variables of the DNS provider, which an administrator stores. */
  provider: `${legoJob}-dns`,
  /** Stands for the key in the record of the ACME account. */
  account: `${legoJob}-account`,
} as const

export const isLegoSecret = (name: string): boolean =>
  name === legoSecrets.provider || name === legoSecrets.account

export interface DnsChallengeSettings {
  /** lego's code for the DNS provider. */
  readonly provider: string
  /** The challenge is for these names and all below them. Undefined means all names. */
  readonly domains: readonly string[] | undefined
  /** If empty, lego uses those of its machine. */
  readonly resolvers: readonly string[]
  readonly image: string
}
