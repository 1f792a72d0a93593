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
	"lockstep/transport/certs"
)

// maxStrange bounds the commands of a connection before its login, and maxRefused its wrong passwords.
const maxStrange, maxRefused = 64, 10

// login is what a connection has as one principal.
type login struct {
	// own counts the connection, and pays for it. It sends no request, so it ends only when the node stops or the credentials
	// are revoked. held is the number of bytes that it was charged.
	own     *serve.Caller
	held    int
	release func()
	road    road
}

func (l *login) hold(bytes int) error {
	if err := l.own.Hold(bytes); err != nil {
		return fmt.Errorf("TRYAGAIN %s", causeOf(err))
	}
	l.held += bytes
	return nil
}

// greet logs a client in that needs no password.
func (c *conn) greet() {
	peer, err := c.socket.Certified()
	switch anonymous := c.server.cfg.Anonymous; {
	case errors.Is(err, certs.ErrNoCertificate) && anonymous == "":
		c.unknown = errNoAuth
		return
	case errors.Is(err, certs.ErrNoCertificate):
		peer = transport.Peer{
			Principal: anonymous, Address: c.socket.RemoteAddr().String(), Transport: transport.TCP,
			Issued: time.Unix(1, 0), // so that a revocation of the principal outlasts a restart
		}
	case err != nil:
		c.unknown = fmt.Errorf("NOAUTH %w", err)
		return
	}
	if err := c.logIn(peer); err != nil {
		c.leave(c.notAdmitted("NOAUTH", err))
	}
}

// toleratesStranger replies to a command that needs a login, or returns true.
func (c *conn) toleratesStranger(first call) bool {
	c.strange++
	if c.strange > maxStrange {
		c.dismiss()
	} else if !first.open {
		c.out.reply(failure(c.unknown))
	}
	return first.open && !c.leaving
}

// dismiss ends a connection that has sent too much without a login. Reports bound how often its host can come again.
func (c *conn) dismiss() {
	c.socket.Report(errors.New("it has sent much to the Redis port, and has not logged in"))
	c.leave(c.unknown)
}

// auth is AUTH [user] password.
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
	if user == "default" { // libraries write it for no user
		user = ""
	}
	s := c.server
	c.work += workOfLogin
	retry := serve.Retry{Clock: s.clocks.Mono, Deadline: s.clocks.Mono.Now().Add(patience), ReadOnly: true}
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

// notAdmitted translates an error of Node. refused is the code for wrong credentials.
func (c *conn) notAdmitted(refused string, err error) error {
	p := serve.ProblemOf(err)
	if p.GetCode() == lockstepv1.Code_CODE_NOT_PERMITTED {
		c.socket.Report(err)
		c.refused++
		if c.refused >= maxRefused {
			c.leaving = true
		}
		return fmt.Errorf("%s %s", refused, p.GetDetail())
	}
	c.leaving = true // the next commands would get NOAUTH, which no client repeats
	if p.GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED {
		return fmt.Errorf("ERR max number of clients reached: %s", p.GetDetail())
	}
	if p.GetCode() == lockstepv1.Code_CODE_NO_LEADER {
		return fmt.Errorf("%w: %s", errNoLeader, p.GetDetail())
	}
	return errStopping
}

func (c *conn) logIn(peer transport.Peer) error {
	own, err := c.server.node.Admit(peer)
	if err != nil {
		return err
	}
	next := &login{own: own}
	if c.login != nil {
		next.held = c.login.held
	}
	if err := own.Hold(next.held); err != nil {
		own.Close()
		return err
	}
	lasts, cancel := own.Within(context.Background())
	stop := context.AfterFunc(lasts, c.interrupt)
	next.release = func() { stop(); cancel() }
	next.road.link = c.server.links.join(peer)
	c.logOut()
	c.login = next
	c.socket.MarkAuthenticated()
	return nil
}

func (c *conn) logOut() {
	if l := c.login; l != nil {
		l.release()
		l.road.close()
		c.server.links.leave(l.road.link)
		_ = l.own.Hold(-l.held) // giving back never fails
		l.own.Close()
	}
}

func (c *conn) principal() string { return c.login.own.Principal() }

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
