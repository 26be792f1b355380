// The application under test: a chat that sends each message to everyone in its room.
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { WebSocketServer } from 'ws'

const page = readFileSync(new URL('index.html', import.meta.url))
const server = createServer((request, response) => {
  response.writeHead(200, { 'content-type': 'text/html; charset=utf-8' }).end(page)
})

/** The sockets of each room, by its path. */
const rooms = new Map()

const chat = new WebSocketServer({ server, maxPayload: 4096 })
chat.on('connection', (socket, { url }) => {
  const room = rooms.get(url) ?? new Set()
  rooms.set(url, room.add(socket))
  socket.on('message', (message) => {
    for (const member of room) member.send(String(message))
  })
  socket.on('error', (error) => console.error(error.message))
  socket.on('close', () => {
    room.delete(socket)
    if (room.size === 0) rooms.delete(url)
  })
})

setInterval(() => console.log(`${chat.clients.size} sockets are open`), 5000)

// With Node's default backlog of 511, the kernel drops connections when thousands of people arrive together.
server.listen({ port: Number(process.env.PORT ?? 8080), backlog: 4096 }, () => {
  console.log(`listening on port ${server.address().port}`)
})
