/**
 * An application for the tests of routes. It describes each request in its response. It serves HTTP and websockets on
 * PORT, gRPC on the next port, and HTTPS on the one after that. `/verify` is a server for forward authentication.
 *
 *     PEM=CERTIFICATE_AND_KEY node routes-app.ts PORT
 */
import { hash } from 'node:crypto'
import { createServer, type RequestListener } from 'node:http'
import { createServer as createHttp2Server } from 'node:http2'
import { createServer as createHttpsServer } from 'node:https'

const port = Number(process.argv[2])
const pem = process.env['PEM']

const answer: RequestListener = ({ url, headers, socket }, response) => {
  if (url === '/verify' && headers.cookie === 'session=ana')
    response.setHeader('Remote-User', 'ana')
  else if (url === '/verify') response.writeHead(302, { Location: '/sign-in' })
  response.end(
    JSON.stringify({
      url,
      container: socket.localAddress,
      isTls: 'encrypted' in socket,
      ...headers,
    }),
  )
}

createHttpsServer({ cert: pem, key: pem }, answer).listen(port + 2, '0.0.0.0')
// Every method returns the messages that it gets.
createHttp2Server((request, response) => {
  response.setHeader('content-type', 'application/grpc')
  response.addTrailers({ 'grpc-status': '0' })
  request.pipe(response)
}).listen(port + 1, '0.0.0.0')
createServer(answer)
  .on('upgrade', ({ headers, url = '' }, socket) => {
    const key = `${headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`
    const accept = `Sec-WebSocket-Accept: ${hash('sha1', key, 'base64')}`
    socket.write(
      `HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n${accept}\r\n\r\n`,
    )
    socket.once('data', () => socket.write(Uint8Array.of(0x81, url.length, ...Buffer.from(url))))
    socket.on('error', () => socket.destroy())
  })
  .listen(port, '0.0.0.0', () => process.stdout.write('listening\n'))
