package redis

import (
	"errors"
	"fmt"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/gateway/redis/lua"
	"lockstep/nodes/serve"
)

// maxLightScriptBytes is the size in bytes above which compiling a script is treated as a heavy task.
const maxLightScriptBytes = 1024

// compileScript compiles a script and shares it so that other nodes can look it up by SHA-1.
func (c *conn) compileScript(text string) (*lua.Script, error) {
	return c.loadScript(text, false /* reshare */)
}

// loadScript compiles an uncached script and sends its source to the leader. If reshare is set, it
// sends the source even if the script is cached, because the leader may have changed.
func (c *conn) loadScript(text string, reshare bool) (s *lua.Script, err error) {
	s, found := c.server.scripts.Get(c.principal(), serve.ScriptSHA1([]byte(text)))
	if !found {
		s, err = c.compileAndCache([]byte(text))
	}
	if err == nil && (reshare || !found) {
		_, _ = c.sendShareScript(&lockstepv1.ShareScript{Text: []byte(text)}) // on failure, other nodes return NOSCRIPT, which clients handle
	}
	return s, err
}

func (c *conn) compileAndCache(text []byte) (s *lua.Script, err error) {
	compile := func() {
		c.cpuDebt += cpuCostPerSourceByte * time.Duration(min(len(text), lua.MaxSourceBytes))
		s, err = lua.Compile(string(text))
	}
	if len(text) <= maxLightScriptBytes && c.cpuDebt < maxCPUDebt {
		c.runLightCPUTask(func() { runOnNewGoroutine(compile) })
	} else if busy := c.runHeavyCPUTask(compile); busy != nil {
		return nil, busy
	}
	if err != nil {
		return nil, fmt.Errorf("ERR Error compiling script: %w", err)
	}
	c.server.scripts.Put(c.principal(), serve.ScriptSHA1(text), s, len(text))
	return s, nil
}

// findScript looks up a script by SHA-1. On a cache miss, it fetches the source from the leader.
func (c *conn) findScript(name string) (*lua.Script, error) {
	name = strings.ToLower(name)
	if s, found := c.server.scripts.Get(c.principal(), name); found {
		return s, nil
	}
	if len(name) != len(serve.ScriptSHA1(nil)) || strings.Trim(name, "0123456789abcdef") != "" {
		return nil, errNoScript
	}
	text, err := c.sendShareScript(&lockstepv1.ShareScript{Sha1: name})
	switch {
	case err != nil:
		return nil, err
	case len(text) == 0:
		return nil, errNoScript
	}
	return c.compileAndCache(text)
}

func (c *conn) sendShareScript(m *lockstepv1.ShareScript) (text []byte, err error) {
	f := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ShareScript{ShareScript: m}}
	response, err := c.sendRequest(f, false /* changes */, c.server.clocks.Mono.Now().Add(commandTimeout))
	return response.GetScript().GetText(), err
}

// cmdScript implements SCRIPT LOAD, EXISTS, FLUSH and KILL.
func (c *conn) cmdScript(args []string) (reply, error) {
	switch {
	case equalFold(args[1], "load") && len(args) == 3:
		_, err := c.loadScript(args[2], true /* reshare */)
		return bulkReply(serve.ScriptSHA1([]byte(args[2]))), err
	case equalFold(args[1], "exists") && len(args) > 2:
		var known []reply
		for _, name := range args[2:] {
			_, err := c.findScript(name)
			known = append(known, boolReply(err == nil))
		}
		return arrayReply(known...), nil
	case equalFold(args[1], "flush"):
		c.server.scripts.RemovePrincipal(c.principal())
		_, err := c.sendShareScript(&lockstepv1.ShareScript{Flush: true})
		return okReply, err
	case equalFold(args[1], "kill"):
		return nullReply, errors.New("NOTBUSY scripts finish on their own within milliseconds")
	case equalFold(args[1], "load"), equalFold(args[1], "exists"):
		return nullReply, errWrongArgCount("script|" + args[1])
	}
	return nullReply, errUnknownCommandName(errClassUnknownSubcommand, "subcommand", args[1])
}
