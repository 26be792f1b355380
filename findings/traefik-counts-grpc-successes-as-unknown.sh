#!/usr/bin/env bash
# Traefik's metrics give a successful gRPC call the code 2, which is UNKNOWN.
#
# Expected: the call has the code 0 (OK), or the HTTP status 200. An alert on the share of errors then works for gRPC.
# What happens: only a code in the response's headers is counted. A call that returns a message has its code in a trailer.
set -euo pipefail
top=$(mktemp -d) && trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$top"' EXIT
cd "$top"
micromamba create --quiet --yes --prefix "$top/tools" --channel conda-forge traefik=3.7.1 grpcio=1.83.1 >/dev/null
basename --suffix .json tools/conda-meta/{traefik,grpcio}-*.json
cat >routes.yaml <<'END'
http:
  routers: {echo: {rule: "PathPrefix(`/`)", service: echo, entryPoints: [web]}}
  services: {echo: {loadBalancer: {servers: [{url: "h2c://127.0.0.1:18452"}]}}}
END
tools/bin/traefik --entrypoints.web.address=127.0.0.1:18450 --entrypoints.traefik.address=127.0.0.1:18451 \
  --metrics.prometheus --providers.file.filename=routes.yaml --global.checknewversion=false >traefik.log &
no_proxy=127.0.0.1 tools/bin/python - <<'END'
import concurrent.futures, grpc, re, time, urllib.request

def wait_for(pattern):
    for _ in range(300):
        time.sleep(0.2)
        try:
            found = re.findall(pattern, urllib.request.urlopen('http://127.0.0.1:18451/metrics').read().decode())
        except OSError:
            continue
        if found:
            return found
    raise TimeoutError(pattern)

echo = grpc.unary_unary_rpc_method_handler(lambda request, context: request)
handler = grpc.method_handlers_generic_handler('Echo', {'One': echo})
server = grpc.server(concurrent.futures.ThreadPoolExecutor(1), [handler])
server.add_insecure_port('127.0.0.1:18452')
server.start()
wait_for('traefik_config_reloads_total')
time.sleep(3)
_, call = grpc.insecure_channel('127.0.0.1:18450').unary_unary('/Echo/One').with_call(b'hello')
codes = wait_for(r'traefik_service_requests_total\{code="(\d+)"')
print('the client got:', call.code().name)
print('Traefik counted the code:', *codes)
assert (call.code().name, codes) == ('OK', ['2'])
END
