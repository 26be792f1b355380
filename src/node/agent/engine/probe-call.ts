/** Asks a machine whether its container engine answers now. Its reports show a hang only many seconds later. */
import * as Type from 'typebox'
import { defineCall, noRequest } from '../../wire/calls.ts'

export const probeEngineCall = defineCall({
  name: 'engine.probe',
  callers: 'trusted',
  request: noRequest,
  response: Type.Boolean(),
  // Longer than the 5 s for which a probe waits for the engine.
  timeoutMs: 6000,
})
