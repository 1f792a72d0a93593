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

// emulatedRedisVersion is the Redis version that the server reports. Clients use DELEX and SET IFEQ
// with 8.4 and later.
const emulatedRedisVersion = "8.4.0"

// maxClientNameBytes is the maximum client name length. Names are truncated to maxNameBytesInLabel in labels.
const maxClientNameBytes, maxNameBytesInLabel = 1024, 128

// cmdHello implements HELLO [protocol [AUTH user password] [SETNAME name]].
func (c *conn) cmdHello(args []string) {
	if err := c.applyHelloOptions(args[1:]); err != nil {
		c.writer.writeReply(errorReply(err))
		return
	}
	c.writer.writeMap(
		bulkReply("server"), bulkReply("redis"), bulkReply("version"), bulkReply(emulatedRedisVersion),
		bulkReply("proto"), intReply(2+boolReply(c.writer.isRESP3).Int),
		bulkReply("id"), intReply(c.id), bulkReply("mode"), bulkReply("standalone"), bulkReply("role"),
		bulkReply("master"), bulkReply("modules"), arrayReply(),
	)
}

func (c *conn) applyHelloOptions(args []string) (err error) {
	resp3 := c.writer.isRESP3
	if len(args) > 0 {
		resp3 = args[0] == "3"
		if !resp3 && args[0] != "2" {
			return errors.New("NOPROTO unsupported protocol version")
		}
		args = args[1:]
	}
	for sawAuth := false; len(args) > 0 && err == nil; {
		switch {
		case equalFold(args[0], "auth") && len(args) >= 3 && !sawAuth:
			err = c.authenticate(args[1], args[2])
			args = args[3:]
			sawAuth = true
		case equalFold(args[0], "setname") && len(args) >= 2:
			err = c.trySetClientName(args[1])
			args = args[2:]
		default:
			err = errSyntax
		}
	}
	if err == nil && c.login == nil {
		return c.authErr
	}
	if err == nil {
		c.writer.isRESP3 = resp3
	}
	return err
}

func (c *conn) cmdClient(args []string) (reply, error) {
	switch {
	case equalFold(args[1], "setname") && len(args) == 3:
		return okReply, c.trySetClientName(args[2])
	case equalFold(args[1], "getname") && c.clientName == "":
		return nullReply, nil
	case equalFold(args[1], "getname"):
		return bulkReply(c.clientName), nil
	case equalFold(args[1], "id"):
		return intReply(c.id), nil
	case equalFold(args[1], "setinfo") && len(args) == 4:
		return okReply, c.setLibraryInfo(args[2], args[3])
	case equalFold(args[1], "info"):
		const format = "id=%d addr=%s name=%s db=%d user=%s lib-name=%s lib-ver=%s\n"
		return bulkReply(fmt.Sprintf(format, c.id, c.socket.RemoteAddr(), c.clientName, c.selectedDB, c.principal(), c.libName, c.libVersion)),
			nil
	}
	return nullReply, errUnknownCommandName(errClassUnknownSubcommand, "subcommand", args[1])
}

func (c *conn) setLibraryInfo(attribute, value string) error {
	if err := checkClientName(value); err != nil {
		return err
	}
	switch {
	case equalFold(attribute, "lib-name"):
		c.libName = strings.Clone(value)
		c.reconnectsWhenClosed.Store(reconnectingLibraryPattern.MatchString(value))
	case equalFold(attribute, "lib-ver"):
		c.libVersion = strings.Clone(value)
	default:
		return errSyntax
	}
	return nil
}

func checkClientName(name string) error {
	if len(name) > maxClientNameBytes || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("ERR Client names cannot contain spaces or special characters, or be longer than %d bytes", maxClientNameBytes)
	}
	return nil
}

func (c *conn) trySetClientName(name string) error {
	if err := checkClientName(name); err != nil {
		return err
	}
	c.setClientName(strings.Clone(name))
	return nil
}

func (c *conn) setClientName(name string) {
	c.clientHost = hostWithoutPort(c.socket.RemoteAddr().String())
	c.clientName, c.holderLabel = name, strings.TrimSpace(fmt.Sprintf("redis %s %.*s", c.clientHost, maxNameBytesInLabel, name))
}

func (c *conn) cmdSelect(args []string) (reply, error) {
	return okReply, c.server.selectDB(&c.selectedDB, args[1])
}

func (s *Server) selectDB(db *int, word string) error {
	n, err := parseInt(word)
	if err != nil {
		return err
	}
	if n < 0 || n >= int64(s.cfg.DatabaseCount) {
		return fmt.Errorf("ERR DB index is out of range: redis.databases allows 0 to %d", s.cfg.DatabaseCount-1)
	}
	*db = int(n)
	return nil
}

func (c *conn) cmdQuit([]string) (reply, error) {
	c.closing = true
	return okReply, nil
}

// rejectHTTP closes a connection that sends HTTP. Otherwise a malicious web page could smuggle
// commands in a request body.
func (c *conn) rejectHTTP([]string) {
	c.writer.err = errors.New("client sent HTTP to the Redis port, possibly on behalf of a malicious web page")
	c.socket.ReportRejection(c.writer.err)
}

// cmdCommand implements COMMAND [COUNT | INFO [name ...]].
func (c *conn) cmdCommand(args []string) (reply, error) {
	switch {
	case len(args) == 2 && equalFold(args[1], "count"):
		return intReply(int64(len(commandTable))), nil
	case len(args) > 1 && !equalFold(args[1], "info"):
		return nullReply, errUnknownCommandName(errClassUnknownSubcommand, "subcommand", args[1])
	}
	names := args[min(2, len(args)):]
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(commandTable))
	}
	c.cpuDebt += cpuCostPerCommand * time.Duration(len(names))
	described := make([]reply, len(names))
	for i, name := range names {
		described[i] = describeCommand(strings.ToLower(name))
	}
	return arrayReply(described...), nil
}

// describeCommand returns the name, arity, flags, key positions and ACL categories of a command, or null.
func describeCommand(name string) reply {
	c, flags := commandTable[name], arrayReply()
	switch {
	case c == nil:
		return nullReply
	case c.isWrite:
		flags = arrayReply(statusReply("write"))
	case c.keyArgs.firstKey != 0:
		flags = arrayReply(statusReply("readonly"))
	}
	return arrayReply(bulkReply(name), intReply(int64(c.arity)), flags, intReply(c.keyArgs.firstKey),
		intReply(c.keyArgs.lastKey), intReply(c.keyArgs.keyStep), arrayReply())
}

// infoSections is the INFO output. Every node reports itself as a master because it accepts writes. It
// reports no replicas because Dapr rejects replicated servers.
var infoSections = [...]struct{ name, lines string }{
	{"Server", "redis_version:" + emulatedRedisVersion + "\r\nserver_name:lockstep\r\nredis_mode:standalone\r\n"},
	{"Memory", "maxmemory_policy:noeviction\r\n"},
	{"Persistence", "loading:0\r\n"},
	{"Replication", "role:master\r\nconnected_slaves:0\r\n"},
	{"Cluster", "cluster_enabled:0\r\n"},
}

func cmdInfo(_ *txn, args []string) (reply, error) {
	var shown []string
	for _, s := range infoSections {
		wanted := len(args) == 1
		for _, word := range args[1:] {
			wanted = wanted || equalFold(word, s.name) || equalFold(word, "all") || equalFold(word, "default") || equalFold(word, "everything")
		}
		if wanted {
			shown = append(shown, "# "+s.name+"\r\n"+s.lines)
		}
	}
	return bulkReply(strings.Join(shown, "\r\n")), nil
}

// cmdPing implements PING and ECHO.
func cmdPing(_ *txn, args []string) (reply, error) {
	switch len(args) {
	case 1:
		return statusReply("PONG"), nil
	case 2:
		return bulkReply(args[1]), nil
	default:
		return nullReply, errWrongArgCount(args[0])
	}
}

// cmdWait implements WAIT. Clients send it so that a lock survives a failover. Every reply already
// guarantees that, so it returns the requested number of replicas.
func cmdWait(_ *txn, args []string) (reply, error) {
	n, err := parseInt(args[1])
	return intReply(max(n, 0)), err
}
