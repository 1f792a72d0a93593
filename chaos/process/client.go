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

type clientMachine struct {
	machine
	index      int
	sourceAddr string

	// Guarded by cluster.mu. pendingCommands arrived while the process was paused.
	pendingCommands []fault.ClientCommand
	workloadDone    bool
}

type agentConn struct {
	client     *clientMachine
	events     *eventLog
	writeStdin func([]byte)

	mu sync.Mutex
	// writesByID is keyed by request ID. workloadDone is set when the agent reports that it has finished.
	writesByID   map[uint64]*resourceWrite
	workloadDone bool
}

type resourceWrite struct {
	timedEvent
	grantStillValid bool
}

// StartClient implements fault.ClientControl.
func (cluster *Cluster) StartClient(name string) error {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	c, err := cluster.findClient(name)
	if err != nil || c.childProcess != nil {
		return err
	}
	return c.start()
}

// start starts a process. The caller must hold cluster.mu.
func (c *clientMachine) start() error {
	cluster := c.cluster
	c.incarnation++
	c.workloadDone, c.pendingCommands = false, nil
	conn := &agentConn{client: c, events: &eventLog{now: cluster.Now}, writesByID: map[uint64]*resourceWrite{}}
	cluster.agentConns = append(cluster.agentConns, conn)
	startLine := encodeLine(agent.Config{
		PlanText: cluster.planText, ClientName: c.name, ClientIndex: uint64(c.index), Incarnation: c.incarnation,
		FaultsHealed: cluster.faultsHealed,
		StartTime:    cluster.startTime, NodeAddrs: cluster.addressesByNode(), ClusterName: clusterName,
		SourceAddr: c.sourceAddr, Dir: cluster.cfg.Dir,
		Transport: cluster.chooseTransport(c.index, c.incarnation), RedisAddrs: cluster.redisAddressesByNode(),
	})
	ready := make(chan struct{})
	defer close(ready)
	err := c.startProcess(localcluster.Command{
		Path: cluster.cfg.AgentCommand[0],
		Args: cluster.cfg.AgentCommand[1:], OnLine: func(line []byte) {
			<-ready
			if line, isComplete := bytes.CutSuffix(line, []byte("\n")); isComplete {
				conn.handleLine(line) // partial lines from a killed process are dropped
			}
		},
	}, conn.handleExit)
	if err == nil {
		conn.writeStdin = c.childProcess.WriteStdin
		conn.writeStdin(startLine)
	}
	return err
}

// Exit codes above signalExitBase mean that the process was killed by a signal.
const signalExitBase = 128

// handleExit handles a process exit that was not caused by kill. The caller must hold cluster.mu.
func (a *agentConn) handleExit(code int, stopping bool) {
	c := a.client
	a.mu.Lock()
	c.workloadDone = a.workloadDone
	a.mu.Unlock()
	switch {
	case code == 0:
		c.cluster.recordProcessTransition(c.name, history.ProcessStopped, "")
	case code > signalExitBase: // a step crashed the process on purpose
		c.cluster.recordProcessTransition(c.name, history.ProcessCrashed, "")
	default:
		c.recordHalt(code, stopping)
	}
}

// The caller must hold cluster.mu.
func (c *clientMachine) sendMessage(msg agent.ParentMessage) {
	if c.childProcess != nil {
		c.childProcess.WriteStdin(encodeLine(msg))
	}
}

func encodeLine[T agent.Config | agent.ParentMessage](msg T) []byte {
	line, err := json.Marshal(msg)
	if err != nil {
		panic("process: cannot encode a message to an agent: " + err.Error())
	}
	return append(line, '\n')
}

// SendCommand implements fault.ClientControl.
func (cluster *Cluster) SendCommand(name string, cmd fault.ClientCommand) error {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	c, err := cluster.findClient(name)
	if err != nil || c.childProcess == nil {
		return err
	}
	c.pendingCommands = append(c.pendingCommands, cmd)
	if !c.paused {
		c.flushCommands()
	}
	return nil
}

// flushCommands sends the pending commands. The caller must hold cluster.mu.
func (c *clientMachine) flushCommands() {
	for _, cmd := range c.pendingCommands {
		c.sendMessage(agent.ParentMessage{Command: &cmd})
	}
	c.pendingCommands = nil
}

// handleLine handles one line of the process's output. Calls are sequential.
func (a *agentConn) handleLine(line []byte) {
	cluster := a.client.cluster
	if len(line) == 0 {
		return
	}
	switch prefix, body := line[0], line[1:]; prefix {
	case agent.LinePrefixEvent:
		l, err := history.ParseLine(body)
		if err != nil {
			cluster.setHarnessErr(fmt.Errorf("process: cannot parse an event from %s: %w", a.client.name, err))
			return
		}
		a.events.recordAt(l.At, l.Event)
	case agent.LinePrefixRequest:
		var req agent.Request
		if err := json.Unmarshal(body, &req); err != nil {
			cluster.setHarnessErr(fmt.Errorf("process: cannot parse a request from %s: %w", a.client.name, err))
			return
		}
		a.handleRequest(req)
	default:
		cluster.setHarnessErr(fmt.Errorf("process: unexpected output from %s: %.60q", a.client.name, line))
	}
}

func (a *agentConn) handleRequest(req agent.Request) {
	store := &a.client.cluster.credentials
	response := agent.Response{ID: req.ID}
	switch {
	case req.PublishSession != nil:
		store.Publish(req.PublishSession.Worker, req.PublishSession.Credential)
	case req.FindSession != "":
		response.Credential, response.SessionFound = store.Find(req.FindSession)
	case req.ResourceWrite != nil:
		a.applyResourceWrite(req.ID, *req.ResourceWrite)
	case req.GrantStillValid:
		a.mu.Lock()
		defer a.mu.Unlock()
		if write := a.writesByID[req.ID]; write != nil {
			write.grantStillValid = true
		}
		return
	case req.Done:
		a.mu.Lock()
		defer a.mu.Unlock()
		a.workloadDone = true
		return
	}
	a.writeStdin(encodeLine(agent.ParentMessage{Response: &response}))
}

// applyResourceWrite submits a write to the guarded resource and records when it was accepted or rejected.
func (a *agentConn) applyResourceWrite(id uint64, e history.ResourceWrite) {
	cluster := a.client.cluster
	write := cluster.resources.NewWriteFunc(func(e history.Event) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.writesByID[id] = &resourceWrite{timedEvent: timedEvent{cluster.Now(), e}}
	})
	if err := write(context.Background(), e, nil); err != nil {
		cluster.setHarnessErr(fmt.Errorf("process: the guarded resource failed: %w", err))
	}
}

func (a *agentConn) reportedEvents() []timedEvent {
	a.mu.Lock()
	defer a.mu.Unlock()
	events := a.events.eventsSoFar()
	for _, write := range a.writesByID {
		e := write.event.(history.ResourceWrite)
		e.GrantValid = write.grantStillValid
		events = append(events, timedEvent{write.timestamp, e})
	}
	return events
}
