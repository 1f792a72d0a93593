//go:build unix

package process

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"lockstep/chaos/fault"
	"lockstep/chaos/process/agent"
	"lockstep/internal/localcluster"
	"lockstep/linearizability/history"
)

// clientProcess is a machine that runs a client.
type clientProcess struct {
	machine
	number int
	from   string

	// Guarded by world.mu. undelivered holds orders that arrived while the process was paused.
	undelivered []fault.ClientCommand
	done        bool
}

// session is the parent's connection to one client incarnation.
type session struct {
	client *clientProcess
	book   *eventLog
	// tell writes a line to the process's stdin.
	tell func([]byte)

	mu sync.Mutex
	// acts holds the requested writes, keyed by request ID. done is set when the agent reports that it
	// has finished.
	acts map[uint64]*act
	done bool
}

// act records a write to a guarded resource and whether the resource accepted it.
type act struct {
	timedEvent
	still bool
}

// StartClient implements fault.ClientControl.
func (w *Cluster) StartClient(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c, err := w.client(name)
	if err != nil || c.child != nil {
		return err
	}
	return c.start()
}

// start starts a process. The caller must hold world.mu.
func (c *clientProcess) start() error {
	w := c.world
	c.incarnation++
	c.done, c.undelivered = false, nil
	s := &session{client: c, book: &eventLog{now: w.Now}, acts: map[uint64]*act{}}
	w.sessions = append(w.sessions, s)
	begin := encoded(agent.Begin{
		Plan: w.planText, Client: c.name, ClientNumber: uint64(c.number), Incarnation: c.incarnation, Healed: w.healed,
		StartTime: w.began, Nodes: w.addresses(), Cluster: clusterName, From: c.from, Dir: w.cfg.Dir,
		Transport: w.transportOf(c.number, c.incarnation), Redis: w.redisAddresses(),
	})
	ready := make(chan struct{})
	defer close(ready)
	err := c.run(localcluster.Command{Path: w.cfg.Agent[0], Args: w.cfg.Agent[1:], Line: func(line []byte) {
		<-ready
		if line, whole := bytes.CutSuffix(line, []byte("\n")); whole {
			s.line(line) // partial lines from a killed process are dropped
		}
	}}, s.ended)
	if err == nil {
		s.tell = c.child.Send
		s.tell(begin)
	}
	return err
}

// Exit codes above bySignal mean that the process was killed by a signal.
const bySignal = 128

// ended handles a process exit that was not caused by kill. The caller must hold world.mu.
func (s *session) ended(code int, stopping bool) {
	c := s.client
	s.mu.Lock()
	c.done = s.done
	s.mu.Unlock()
	switch {
	case code == 0:
		c.world.recordLifecycle(c.name, history.ProcessStopped, "")
	case code > bySignal: // a step crashed the process on purpose
		c.world.recordLifecycle(c.name, history.ProcessCrashed, "")
	default:
		c.halted(code, stopping)
	}
}

// send sends a message to the process. The caller must hold world.mu.
func (c *clientProcess) send(t agent.Message) {
	if c.child != nil {
		c.child.Send(encoded(t))
	}
}

func encoded[T agent.Begin | agent.Message](t T) []byte {
	line, err := json.Marshal(t)
	if err != nil {
		panic("process: cannot encode a message to an agent: " + err.Error())
	}
	return append(line, '\n')
}

// SendCommand implements fault.ClientControl.
func (w *Cluster) SendCommand(name string, o fault.ClientCommand) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c, err := w.client(name)
	if err != nil || c.child == nil {
		return err
	}
	c.undelivered = append(c.undelivered, o)
	if !c.paused {
		c.deliver()
	}
	return nil
}

// deliver sends the pending orders. The caller must hold world.mu.
func (c *clientProcess) deliver() {
	for _, o := range c.undelivered {
		c.send(agent.Message{Order: &o})
	}
	c.undelivered = nil
}

// line handles one line of the process's output. Calls are sequential.
func (s *session) line(line []byte) {
	w := s.client.world
	if len(line) == 0 {
		return
	}
	switch letter, body := line[0], line[1:]; letter {
	case agent.LetterEvent:
		l, err := history.ParseLine(body)
		if err != nil {
			w.broke(fmt.Errorf("process: cannot parse an event from %s: %w", s.client.name, err))
			return
		}
		s.book.put(l.At, l.Event)
	case agent.LetterSay:
		var say agent.Request
		if err := json.Unmarshal(body, &say); err != nil {
			w.broke(fmt.Errorf("process: cannot parse a request from %s: %w", s.client.name, err))
			return
		}
		s.handleRequest(say)
	default:
		w.broke(fmt.Errorf("process: unexpected output from %s: %.60q", s.client.name, line))
	}
}

// handleRequest handles a request from the agent.
func (s *session) handleRequest(say agent.Request) {
	board := &s.client.world.board
	response := agent.Response{ID: say.ID}
	switch {
	case say.PublishSession != nil:
		board.Publish(say.PublishSession.Worker, say.PublishSession.Credential)
	case say.FindSession != "":
		response.Credential, response.Found = board.Find(say.FindSession)
	case say.ResourceWrite != nil:
		s.decide(say.ID, *say.ResourceWrite)
	case say.StillValid:
		s.mu.Lock()
		defer s.mu.Unlock()
		if a := s.acts[say.ID]; a != nil {
			a.still = true
		}
		return
	case say.Done:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.done = true
		return
	}
	s.tell(encoded(agent.Message{Response: &response}))
}

// decide submits a write to the guarded resource and records when it was accepted or rejected.
func (s *session) decide(id uint64, e history.ResourceWrite) {
	w := s.client.world
	write := w.resources.Act(func(e history.Event) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.acts[id] = &act{timedEvent: timedEvent{w.Now(), e}}
	})
	if err := write(context.Background(), e, nil); err != nil {
		w.broke(fmt.Errorf("process: the guarded resource failed: %w", err))
	}
}

// reportedEvents returns all events that the process reported.
func (s *session) reportedEvents() []timedEvent {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := s.book.all()
	for _, a := range s.acts {
		e := a.event.(history.ResourceWrite)
		e.GrantValid = a.still
		events = append(events, timedEvent{a.at, e})
	}
	return events
}
