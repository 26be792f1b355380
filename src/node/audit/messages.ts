/** The calls with which a node reads the audit logs of all machines. */
import * as Type from 'typebox'
import { defineCall, noRequest } from '../wire/calls.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { auditEntriesMax, auditEntrySchema, auditQuerySchema } from './audit-entry.ts'
import type { AuditLog } from './audit-log.ts'

export const readAuditCall = defineCall({
  name: 'audit.read',
  callers: 'trusted',
  request: auditQuerySchema,
  response: Type.Array(auditEntrySchema, { maxItems: auditEntriesMax }),
  timeoutMs: 5000,
})

/** When each token was last used, in ms since 1970. The keys are token ids. */
export const lastUsesCall = defineCall({
  name: 'audit.last-uses',
  callers: 'trusted',
  request: noRequest,
  response: Type.Record(Type.String({ maxLength: 64 }), Type.Number()),
  timeoutMs: 5000,
})

export const auditHandlers = (audit: AuditLog): readonly Handler[] => [
  handle(readAuditCall, (query) => audit.read(query)),
  handle(lastUsesCall, () => audit.lastUses()),
]
