package redis

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
)

// Per-connection limits on unauthenticated commands and failed login attempts.
const maxUnauthCommands, maxAuthFailures = 64, 10

// loginState is the state of an authenticated connection. Another successful AUTH replaces it.
type loginState struct {
	// accountingCaller tracks the connection, memory and CPU usage charged to the principal. It sends no
	// requests, so it survives leader changes and is only closed by shutdown or credential revocation.
	accountingCaller *serve.Caller
	// reservedBytes is the number of bytes charged to accountingCaller. logOut releases them.
	reservedBytes int
	// unregisterOnClose cancels the callback that interrupts the connection when accountingCaller is closed.
	unregisterOnClose func()
	sender            requestSender
}

func (l *loginState) reserveMemory(bytes int) error {
	if err := l.accountingCaller.ReserveMemory(bytes); err != nil {
		return classifiedErrorf(errClassLimitExceeded, "TRYAGAIN %s", formatNodeError(err))
	}
	l.reservedBytes += bytes
	return nil
}

// autoLogIn logs in a client without a password, using its certificate or the anonymous principal.
func (c *conn) autoLogIn() {
	peer, err := c.socket.CertificatePeer()
	switch anonymous := c.server.cfg.AnonymousPrincipal; {
	case errors.Is(err, certs.ErrNoCertificate) && anonymous == "":
		c.authErr = errNoAuth
		return
	case errors.Is(err, certs.ErrNoCertificate):
		peer = transport.Peer{
			Principal: anonymous, Address: c.socket.RemoteAddr().String(), Transport: transport.TCP,
			IssuedAt: time.Unix(1, 0), // use a fixed time so that revocations still apply after a restart
		}
	case err != nil:
		c.authErr = classifiedErrorf(errClassUnauthenticated, "NOAUTH %v", err)
		return
	}
	if err := c.logIn(peer); err != nil {
		c.closeWithError(c.handleLoginError("NOAUTH", err))
	}
}

// admitCommandBeforeAuth reports whether a command may run before authentication. If not, it writes an
// error reply.
func (c *conn) admitCommandBeforeAuth(first commandCall) bool {
	c.unauthCommandCount++
	if c.unauthCommandCount > maxUnauthCommands {
		c.closeUnauthenticatedConn()
	} else if !first.allowedBeforeAuth {
		c.writer.writeReply(errorReply(c.authErr))
	}
	return first.allowedBeforeAuth && !c.closing
}

// closeUnauthenticatedConn closes a connection that has sent too much without authenticating.
func (c *conn) closeUnauthenticatedConn() {
	c.socket.ReportRejection(errors.New("client sent too much data to the Redis port without logging in"))
	c.socket.Throttle(c.server.commandsCtx, authn.CostReconnect)
	c.closeWithError(c.authErr)
}

// cmdAuth implements AUTH [user] password.
func (c *conn) cmdAuth(args []string) (reply, error) {
	switch len(args) {
	case 2:
		return okReply, c.authenticate("", args[1])
	case 3:
		return okReply, c.authenticate(args[1], args[2])
	default:
		return nullReply, errSyntax
	}
}

func (c *conn) authenticate(user, password string) error {
	if user == "default" { // libraries send this name if no user is configured
		user = ""
	}
	s := c.server
	c.cpuDebt += cpuCostPerLogin
	retry := serve.RetryPolicy{Clock: s.clocks.Mono, Deadline: s.clocks.Mono.Now().Add(commandTimeout), ReadOnly: true}
	_, err := retry.Do(s.commandsCtx, func(bool) (*lockstepv1.NodeFrame, error) {
		peer, err := s.node.Authenticate(s.commandsCtx, user, password, c.socket.RemoteAddr().String())
		if err != nil {
			return nil, err
		}
		return nil, c.logIn(peer)
	})
	if err != nil {
		return c.handleLoginError("WRONGPASS", err)
	}
	return nil
}

// handleLoginError translates an error from Authenticate or AdmitGatewayClient. prefix is the error code for wrong
// credentials.
func (c *conn) handleLoginError(prefix string, err error) error {
	p := serve.ProblemOf(err)
	if p.GetCode() == lockstepv1.Code_CODE_NOT_PERMITTED {
		c.socket.ReportRejection(err)
		c.socket.Throttle(c.server.commandsCtx, authn.CostReconnect) // libraries reconnect after a failed login
		if meter := c.server.node.RequestMeter(); meter != nil {
			meter.RecordLoginFailure(serve.ProtocolRedis)
		}
		c.authFailureCount++
		if c.authFailureCount >= maxAuthFailures {
			c.closing = true
		}
		return classifiedErrorf(errClassUnauthenticated, "%s %s", prefix, p.GetDetail())
	}
	c.closing = true // the next commands would get NOAUTH, which no client retries
	if p.GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED {
		return classifiedErrorf(errClassLimitExceeded, "ERR max number of clients reached: %s", p.GetDetail())
	}
	if p.GetCode() == lockstepv1.Code_CODE_NO_LEADER {
		return fmt.Errorf("%w: %s", errNoLeader, p.GetDetail())
	}
	return errNodeStopping
}

// logIn switches the connection to a new principal and transfers its memory reservation. On error, the
// previous login remains in effect.
func (c *conn) logIn(peer transport.Peer) error {
	account, err := c.server.node.AdmitGatewayClient(peer)
	if err != nil {
		return err
	}
	next := &loginState{accountingCaller: account}
	if c.login != nil {
		next.reservedBytes = c.login.reservedBytes
	}
	if err := account.ReserveMemory(next.reservedBytes); err != nil {
		account.Close()
		return err
	}
	ctx, cancel := account.Context(context.Background())
	stop := context.AfterFunc(ctx, c.interruptRead)
	next.unregisterOnClose = func() { stop(); cancel() }
	next.sender.sharedCaller = c.server.callerPool.acquire(peer)
	c.logOut()
	c.login = next
	c.socket.MarkAuthenticated()
	return nil
}

func (c *conn) logOut() {
	if l := c.login; l != nil {
		l.unregisterOnClose()
		l.sender.close()
		c.server.callerPool.release(l.sender.sharedCaller)
		_ = l.accountingCaller.ReserveMemory(-l.reservedBytes) // releasing never fails
		l.accountingCaller.Close()
	}
}

func (c *conn) principal() string { return c.login.accountingCaller.Principal() }

func hostWithoutPort(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
