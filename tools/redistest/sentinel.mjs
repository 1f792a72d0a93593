// Takes and frees locks through Sentinel discovery, as `program` in libraries_test.go describes.
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { createInterface } from 'node:readline'
import { createSentinel } from '@redis/client'
import Redis from 'ioredis'

const [library, caFile, password, ...addresses] = process.argv.slice(2)
const ca = readFileSync(caFile)
const all = addresses.map((address) => address.split(':')).map(([host, port]) => ({ host, port: Number(port) }))
const release = 'return redis.call("GET", KEYS[1]) == ARGV[1] and redis.call("DEL", KEYS[1]) or 0'

// Each returns a function that sends a command.
const libraries = {
  ioredis(nodes) {
    const client = new Redis({
      name: 'mymaster', sentinels: nodes, password, sentinelPassword: password,
      tls: { ca }, sentinelTLS: { ca }, enableTLSForSentinelMode: true,
      connectTimeout: 3000, socketTimeout: 3000, sentinelCommandTimeout: 3000,
    })
    client.on('error', () => {}) // it connects again by itself
    return (...words) => client.call(...words)
  },
  async 'node-redis'(nodes) {
    const options = { password, pingInterval: 1000, socket: { tls: true, ca, connectTimeout: 3000, socketTimeout: 3000 } }
    const client = createSentinel({ name: 'mymaster', sentinelRootNodes: nodes, nodeClientOptions: options, sentinelClientOptions: options })
    await client.on('error', () => {}).connect()
    return (...words) => client.sendCommand(false, words)
  },
}

// The two workers of a counter begin at different nodes. Counters share the clients, because node-redis blocks the process for some
// 50 ms with each new connection.
const clients = [await libraries[library](all), await libraries[library]([...all].reverse())]
let workers = 0

const server = createServer(async (worker) => {
  const send = clients[workers++ % clients.length]
  let held
  for await (const line of createInterface({ input: worker })) {
    const [verb, key, ms] = line.split(' ')
    if (verb === 'take') held = [key, randomUUID()]
    try {
      const done = await (verb === 'take' ? send('SET', ...held, 'NX', 'PX', ms) : send('EVAL', release, '1', ...held))
      worker.write(done ? 'yes\n' : 'no\n')
    } catch (error) {
      worker.write(`${error}\n`)
    }
  }
})
server.listen(0, '127.0.0.1', () => console.log(`port ${server.address().port}`))
