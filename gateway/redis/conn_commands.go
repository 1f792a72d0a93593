package redis

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file implements connection and server commands.

// version is the Redis version that the server reports. Clients use DELEX and SET IFEQ with 8.4 and later.
const version = "8.4.0"

// maxName is the maximum client name length. Names are truncated to maxNameInLabel in labels.
const maxName, maxNameInLabel = 1024, 128

// hello implements HELLO [protocol [AUTH user password] [SETNAME name]].
func (c *conn) hello(args []string) {
	if err := c.negotiate(args[1:]); err != nil {
		c.out.reply(failure(err))
		return
	}
	c.out.pairs(
		bulk("server"), bulk("redis"), bulk("version"), bulk(version), bulk("proto"), integer(2+boolean(c.out.resp3).Int),
		bulk("id"), integer(c.id), bulk("mode"), bulk("standalone"), bulk("role"), bulk("master"), bulk("modules"), array(),
	)
}

func (c *conn) negotiate(args []string) (err error) {
	resp3 := c.out.resp3
	if len(args) > 0 {
		resp3 = args[0] == "3"
		if !resp3 && args[0] != "2" {
			return errors.New("NOPROTO unsupported protocol version")
		}
		args = args[1:]
	}
	for sawAuth := false; len(args) > 0 && err == nil; {
		switch {
		case is(args[0], "auth") && len(args) >= 3 && !sawAuth:
			err = c.authenticate(args[1], args[2])
			args = args[3:]
			sawAuth = true
		case is(args[0], "setname") && len(args) >= 2:
			err = c.rename(args[1])
			args = args[2:]
		default:
			err = errSyntax
		}
	}
	if err == nil && c.login == nil {
		return c.authErr
	}
	if err == nil {
		c.out.resp3 = resp3
	}
	return err
}

func (c *conn) client(args []string) (reply, error) {
	switch {
	case is(args[1], "setname") && len(args) == 3:
		return ok, c.rename(args[2])
	case is(args[1], "getname") && c.name == "":
		return null, nil
	case is(args[1], "getname"):
		return bulk(c.name), nil
	case is(args[1], "id"):
		return integer(c.id), nil
	case is(args[1], "setinfo") && len(args) == 4:
		return ok, c.setInfo(args[2], args[3])
	case is(args[1], "info"):
		const format = "id=%d addr=%s name=%s db=%d user=%s lib-name=%s lib-ver=%s\n"
		return bulk(fmt.Sprintf(format, c.id, c.socket.RemoteAddr(), c.name, c.db, c.principal(), c.libName, c.libVersion)), nil
	}
	return null, errUnknown(classUnknownSubcommand, "subcommand", args[1])
}

func (c *conn) setInfo(attribute, value string) error {
	if err := checkName(value); err != nil {
		return err
	}
	switch {
	case is(attribute, "lib-name"):
		c.libName = strings.Clone(value)
	case is(attribute, "lib-ver"):
		c.libVersion = strings.Clone(value)
	default:
		return errSyntax
	}
	return nil
}

func checkName(name string) error {
	if len(name) > maxName || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("ERR Client names cannot contain spaces or special characters, or be longer than %d bytes", maxName)
	}
	return nil
}

func (c *conn) rename(name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	c.setName(strings.Clone(name))
	return nil
}

func (c *conn) setName(name string) {
	c.host = hostOf(c.socket.RemoteAddr().String())
	c.name, c.label = name, strings.TrimSpace(fmt.Sprintf("redis %s %.*s", c.host, maxNameInLabel, name))
}

// selectDB implements SELECT.
func (c *conn) selectDB(args []string) (reply, error) { return ok, c.server.selectDB(&c.db, args[1]) }

func (s *Server) selectDB(db *int, word string) error {
	n, err := number(word)
	if err != nil {
		return err
	}
	if n < 0 || n >= int64(s.cfg.Databases) {
		return fmt.Errorf("ERR DB index is out of range: redis.databases allows 0 to %d", s.cfg.Databases-1)
	}
	*db = int(n)
	return nil
}

func (c *conn) quit([]string) (reply, error) {
	c.closing = true
	return ok, nil
}

// rejectHTTP closes a connection that sends HTTP. Otherwise a malicious web page could smuggle
// commands in a request body.
func (c *conn) rejectHTTP([]string) {
	c.out.failed = errors.New("client sent HTTP to the Redis port, possibly on behalf of a malicious web page")
	c.socket.ReportRejection(c.out.failed)
}

// commandInfo implements COMMAND [COUNT | INFO [name ...]].
func (c *conn) commandInfo(args []string) (reply, error) {
	switch {
	case len(args) == 2 && is(args[1], "count"):
		return integer(int64(len(commands))), nil
	case len(args) > 1 && !is(args[1], "info"):
		return null, errUnknown(classUnknownSubcommand, "subcommand", args[1])
	}
	names := args[min(2, len(args)):]
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(commands))
	}
	c.work += costPerCommand * time.Duration(len(names))
	described := make([]reply, len(names))
	for i, name := range names {
		described[i] = describeCommand(strings.ToLower(name))
	}
	return array(described...), nil
}

// describeCommand returns the name, arity, flags, key positions and ACL categories of a command, or null.
func describeCommand(name string) reply {
	c, flags := commands[name], array()
	switch {
	case c == nil:
		return null
	case c.writes:
		flags = array(status("write"))
	case c.keys.first != 0:
		flags = array(status("readonly"))
	}
	return array(bulk(name), integer(int64(c.arity)), flags, integer(c.keys.first), integer(c.keys.last), integer(c.keys.step), array())
}

// sections is the INFO output. Every node reports itself as a master because it accepts writes. It
// reports no replicas because Dapr rejects replicated servers.
var sections = [...]struct{ name, lines string }{
	{"Server", "redis_version:" + version + "\r\nserver_name:lockstep\r\nredis_mode:standalone\r\n"},
	{"Memory", "maxmemory_policy:noeviction\r\n"},
	{"Persistence", "loading:0\r\n"},
	{"Replication", "role:master\r\nconnected_slaves:0\r\n"},
	{"Cluster", "cluster_enabled:0\r\n"},
}

func info(_ *txn, args []string) (reply, error) {
	var shown []string
	for _, s := range sections {
		wanted := len(args) == 1
		for _, word := range args[1:] {
			wanted = wanted || is(word, s.name) || is(word, "all") || is(word, "default") || is(word, "everything")
		}
		if wanted {
			shown = append(shown, "# "+s.name+"\r\n"+s.lines)
		}
	}
	return bulk(strings.Join(shown, "\r\n")), nil
}

// ping implements PING and ECHO.
func ping(_ *txn, args []string) (reply, error) {
	switch len(args) {
	case 1:
		return status("PONG"), nil
	case 2:
		return bulk(args[1]), nil
	default:
		return null, errArity(args[0])
	}
}

// wait implements WAIT. Clients send it so that a lock survives a failover. Every reply already guarantees that, so wait returns the
// requested number of replicas.
func wait(_ *txn, args []string) (reply, error) {
	n, err := number(args[1])
	return integer(max(n, 0)), err
}
