// Takes and frees locks with redlock on ioredis, as `program` in libraries_test.go describes.
import { createServer } from 'node:net'
import { createInterface } from 'node:readline'
import Redis from 'ioredis'
import Redlock from 'redlock'

const server = createServer(async (worker) => {
  const client = new Redis(process.argv[2]).on('error', () => {}) // it connects again by itself
  const redlock = new Redlock([client], { retryCount: 0 })
  // redlock throws the same for a lock that is taken and for a server that fails. Only this event tells them apart.
  let lock, cause
  redlock.on('clientError', (error) => { cause = error })
  for await (const line of createInterface({ input: worker })) {
    const [verb, key, ms] = line.split(' ')
    cause = undefined
    try {
      if (verb === 'take') lock = await redlock.lock(key, Number(ms))
      else await lock.unlock()
      worker.write('yes\n')
    } catch (error) {
      worker.write(verb === 'take' && !cause ? 'no\n' : `${cause ?? error}\n`)
    }
  }
})
server.listen(0, '127.0.0.1', () => console.log(`port ${server.address().port}`))
