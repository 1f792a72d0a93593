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

// login is the state of an authenticated connection. Another successful AUTH replaces it.
type login struct {
	// account tracks the connection, memory and CPU usage charged to the principal. It sends no
	// requests, so it survives leader changes and is only closed by shutdown or credential revocation.
	account *serve.Caller
	// reserved is the number of bytes charged to account. logOut releases them.
	reserved int
	// release cancels the callback that interrupts the connection when account is closed.
	release func()
	sender  requestSender
}

func (l *login) reserve(bytes int) error {
	if err := l.account.ReserveMemory(bytes); err != nil {
		return errorf(classLimited, "TRYAGAIN %s", causeOf(err))
	}
	l.reserved += bytes
	return nil
}

// autoLogIn logs in a client without a password, using its certificate or the anonymous principal.
func (c *conn) autoLogIn() {
	peer, err := c.socket.CertificatePeer()
	switch anonymous := c.server.cfg.Anonymous; {
	case errors.Is(err, certs.ErrNoCertificate) && anonymous == "":
		c.authErr = errNoAuth
		return
	case errors.Is(err, certs.ErrNoCertificate):
		peer = transport.Peer{
			Principal: anonymous, Address: c.socket.RemoteAddr().String(), Transport: transport.TCP,
			IssuedAt: time.Unix(1, 0), // use a fixed time so that revocations still apply after a restart
		}
	case err != nil:
		c.authErr = errorf(classUnauthenticated, "NOAUTH %v", err)
		return
	}
	if err := c.logIn(peer); err != nil {
		c.closeWith(c.notAdmitted("NOAUTH", err))
	}
}

// allowUnauthenticated reports whether a command may run before authentication. If not, it writes an
// error reply.
func (c *conn) allowUnauthenticated(first call) bool {
	c.unauthCommands++
	if c.unauthCommands > maxUnauthCommands {
		c.dropUnauthenticated()
	} else if !first.noAuth {
		c.out.reply(failure(c.authErr))
	}
	return first.noAuth && !c.closing
}

// dropUnauthenticated closes a connection that has sent too much without authenticating.
func (c *conn) dropUnauthenticated() {
	c.socket.ReportRejection(errors.New("client sent too much data to the Redis port without logging in"))
	c.socket.Throttle(c.server.running, authn.CostReconnect)
	c.closeWith(c.authErr)
}

// auth implements AUTH [user] password.
func (c *conn) auth(args []string) (reply, error) {
	switch len(args) {
	case 2:
		return ok, c.authenticate("", args[1])
	case 3:
		return ok, c.authenticate(args[1], args[2])
	default:
		return null, errSyntax
	}
}

func (c *conn) authenticate(user, password string) error {
	if user == "default" { // libraries send this name if no user is configured
		user = ""
	}
	s := c.server
	c.work += costPerLogin
	retry := serve.RetryPolicy{Clock: s.clocks.Mono, Deadline: s.clocks.Mono.Now().Add(commandTimeout), ReadOnly: true}
	_, err := retry.Do(s.running, func(bool) (*lockstepv1.NodeFrame, error) {
		peer, err := s.node.Authenticate(s.running, user, password, c.socket.RemoteAddr().String())
		if err != nil {
			return nil, err
		}
		return nil, c.logIn(peer)
	})
	if err != nil {
		return c.notAdmitted("WRONGPASS", err)
	}
	return nil
}

// notAdmitted translates an error from Authenticate or Admit. rejected is the error prefix for wrong credentials.
func (c *conn) notAdmitted(rejected string, err error) error {
	p := serve.ProblemOf(err)
	if p.GetCode() == lockstepv1.Code_CODE_NOT_PERMITTED {
		c.socket.ReportRejection(err)
		c.socket.Throttle(c.server.running, authn.CostReconnect) // libraries reconnect after a failed login
		if meter := c.server.node.RequestMeter(); meter != nil {
			meter.RecordLoginFailure(serve.ProtocolRedis)
		}
		c.authFailures++
		if c.authFailures >= maxAuthFailures {
			c.closing = true
		}
		return errorf(classUnauthenticated, "%s %s", rejected, p.GetDetail())
	}
	c.closing = true // the next commands would get NOAUTH, which no client retries
	if p.GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED {
		return errorf(classLimited, "ERR max number of clients reached: %s", p.GetDetail())
	}
	if p.GetCode() == lockstepv1.Code_CODE_NO_LEADER {
		return fmt.Errorf("%w: %s", errNoLeader, p.GetDetail())
	}
	return errStopping
}

// logIn switches the connection to a new principal and transfers its memory reservation. On error, the
// previous login remains in effect.
func (c *conn) logIn(peer transport.Peer) error {
	own, err := c.server.node.Admit(peer)
	if err != nil {
		return err
	}
	next := &login{account: own}
	if c.login != nil {
		next.reserved = c.login.reserved
	}
	if err := own.ReserveMemory(next.reserved); err != nil {
		own.Close()
		return err
	}
	ctx, cancel := own.Context(context.Background())
	stop := context.AfterFunc(ctx, c.interrupt)
	next.release = func() { stop(); cancel() }
	next.sender.link = c.server.links.join(peer)
	c.logOut()
	c.login = next
	c.socket.MarkAuthenticated()
	return nil
}

func (c *conn) logOut() {
	if l := c.login; l != nil {
		l.release()
		l.sender.close()
		c.server.links.leave(l.sender.link)
		_ = l.account.ReserveMemory(-l.reserved) // releasing never fails
		l.account.Close()
	}
}

func (c *conn) principal() string { return c.login.account.Principal() }

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
