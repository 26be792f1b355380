/** etcd's v3 API. */
import { grpcCodes, GrpcError } from '../../../../base/grpc.ts'
import type { EtcdAccess } from '../access.ts'
import { type EtcdApi, type EtcdContext, textResponse } from '../exchange.ts'

export function createV3(_context: EtcdContext, _access: EtcdAccess): EtcdApi {
  const refuse = (): never => {
    throw new GrpcError(grpcCodes.unimplemented, 'jangada: this method is not supported')
  }
  return {
    http: async () => textResponse(404, 'Not Found'),
    isStream: () => false,
    unary: async () => refuse(),
    stream: refuse,
  }
}
