package serve

import (
	"crypto/sha1"
	"encoding/hex"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
)

// A Redis client can load a script through one node and run it through another, so the leader caches
// script sources. It does not parse them.

// MaxScriptBytes is the maximum size of a script in bytes.
const MaxScriptBytes = 32 << 10

// NewScriptCache returns a cache of scripts by ScriptSHA1. An item's size is the length of its source.
func NewScriptCache[V any]() *fairshare.PerPrincipalCache[V] {
	return fairshare.NewPerPrincipalCache[V](8*MaxScriptBytes, 64*MaxScriptBytes)
}

// ScriptSHA1 returns the SHA-1 digest that Redis clients use to refer to a script. Scripts are cached
// per principal, so a collision cannot affect other principals.
func ScriptSHA1(text []byte) string {
	sum := sha1.Sum(text)
	return hex.EncodeToString(sum[:])
}

func checkShareScript(f *lockstepv1.ClientFrame) error {
	m := f.GetShareScript()
	if len(m.GetText()) > MaxScriptBytes {
		return fmt.Errorf("script is too large: %d bytes (max %d)", len(m.GetText()), MaxScriptBytes)
	}
	return checkTextField("script name", m.GetSha1(), 2*sha1.Size)
}

func storeSharedScript(req *request) {
	m, scripts := req.frame.GetShareScript(), req.server.scriptCache
	if m.GetFlush() {
		scripts.RemovePrincipal(req.Principal())
	}
	if text := m.GetText(); len(text) > 0 {
		scripts.Put(req.Principal(), ScriptSHA1(text), text, len(text))
	}
	text, _ := scripts.Get(req.Principal(), m.GetSha1())
	req.chargeLargeResponse(len(text))
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Script{Script: &lockstepv1.Script{Text: text}}})
}
