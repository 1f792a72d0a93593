package serve

import (
	"fmt"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// Redis clients poll, so most of their attempts fail. The leader proposes only those that its state lets succeed, and of several for
// one key only the first. It answers the others from a linearizable read. Safety does not depend on this choice: the engine
// checks each condition again.

// keysHash returns the hash by which the engine knows a ChangeKeys. No lease and no request of another principal has the same: see leaseHash.
func (q *request) keysHash() [32]byte {
	var room [128]byte
	own := append(append(append(room[:0], OwnSecret+"\x00"...), q.Principal()...), 0)
	return hashSecret(append(own, q.frame.GetChangeKeys().GetSecret()...))
}

func checkKeys(f *lockstepv1.ClientFrame) string {
	if n := len(f.GetChangeKeys().GetSecret()); n < minSecret || n > maxLeaseSecret {
		return fmt.Sprintf("the request's secret has %d bytes: it takes %d to %d", n, minSecret, maxLeaseSecret)
	}
	return ""
}

// changing holds the last change of each key that this node has proposed and that has no outcome yet.
type changing struct {
	mu sync.Mutex
	of map[string]*keyChange
}

// keyChange is a request with its ChangeKeys.
type keyChange struct {
	*request
	keys *engine.ChangeKeys
	// done is closed at the outcome. It is nil while nobody waits for that. changing.mu guards it.
	done chan struct{}
}

func changeKeys(q *request) {
	c := &keyChange{request: q, keys: q.command.(*engine.ChangeKeys)}
	known := !c.keys.Changes() || q.server.level() >= q.row.since
	if known && c.keys.Changes() {
		if answer, busy := c.attempt(); answer == nil && busy == nil {
			return
		}
	}
	q.beside(func() {
		defer q.survive()
		if known || q.understood(engine.KindChangeKeys) {
			c.afterQuorumCheck()
		}
	})
}

func (c *keyChange) afterQuorumCheck() {
	if problem := c.linearizable(); problem != nil {
		c.fail(problem)
		return
	}
	answer, busy := c.attempt()
	for ; busy != nil; answer, busy = c.attempt() {
		<-busy // every proposal has an outcome
	}
	if keys, is := answer.(*engine.Keys); is {
		keys.Time = max(keys.Time, c.leadership.Now())
	}
	if answer != nil && !c.endIfRevoked() {
		c.answerKeys(answer)
	}
}

// attempt returns the answer that this node's state has, or a channel that is closed when another change of the keys has its
// outcome. If it returns neither, it has proposed the command.
func (c *keyChange) attempt() (answer engine.Result, busy <-chan struct{}) {
	all := &c.server.changing
	c.server.replica.Locked(func(e *engine.Engine) {
		var needsLog bool
		if answer, needsLog = e.Foresee(c.keys); needsLog {
			busy = all.begin(c)
		}
	})
	if answer == nil && busy == nil {
		_ = c.proposeFor(c) // the caller has got the error
	}
	return answer, busy
}

// begin notes a change and returns nil, unless one of its keys is being changed.
func (all *changing) begin(c *keyChange) (busy <-chan struct{}) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for i := range c.keys.Keys {
		if other := all.of[c.keys.Keys[i].Path]; other != nil {
			if other.done == nil {
				other.done = make(chan struct{})
			}
			return other.done
		}
	}
	for i := range c.keys.Keys {
		if k := &c.keys.Keys[i]; k.Action != 0 && !c.keys.Again { // nobody has checked the rights of a repetition
			all.of[k.Path] = c
		}
	}
	return nil
}

func (all *changing) end(c *keyChange) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for i := range c.keys.Keys {
		if path := c.keys.Keys[i].Path; all.of[path] == c {
			delete(all.of, path)
		}
	}
	if c.done != nil {
		close(c.done)
	}
}

// Decided implements propose.Completion.
func (c *keyChange) Decided(result engine.Result) {
	c.server.changing.end(c)
	c.answerKeys(result)
}

// Failed implements propose.Completion.
func (c *keyChange) Failed(err error) {
	c.server.changing.end(c)
	c.request.Failed(err)
}

func (c *keyChange) answerKeys(result engine.Result) {
	if keys, is := result.(*engine.Keys); is {
		bytes := 0
		for i := range keys.Keys {
			bytes += len(keys.Keys[i].Data)
		}
		c.chargeAnswer(bytes)
	}
	c.request.Decided(result)
}

// chargeAnswer counts a long answer to a short request towards the principal's quota.
func (q *request) chargeAnswer(bytes int) {
	if bytes >= bytesPerRequest {
		q.server.chargeSearch(q.Principal(), bytes/bytesPerRequest)
	}
}
