package serve

import (
	"crypto/sha1"
	"encoding/hex"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
)

// A Redis client may load a script through one node and run it through another. So the leader caches the sources. It never parses them.

// MaxScript bounds the bytes of a script.
const MaxScript = 32 << 10

// NewScripts returns a cache of scripts by ScriptName. An item's size is the length of its source.
func NewScripts[V any]() *fairshare.Cache[V] { return fairshare.NewCache[V](8*MaxScript, 64*MaxScript) }

// ScriptName returns the name under which Redis clients know a script. Each principal has names of its own, so a
// collision harms nobody else.
func ScriptName(text []byte) string {
	sum := sha1.Sum(text)
	return hex.EncodeToString(sum[:])
}

func checkScript(f *lockstepv1.ClientFrame) string {
	m := f.GetShareScript()
	if len(m.GetText()) > MaxScript {
		return fmt.Sprintf("the script has %d bytes, at most %d are allowed", len(m.GetText()), MaxScript)
	}
	return checkText("name of the script", m.GetSha1(), 2*sha1.Size)
}

func shareScript(q *request) {
	m, scripts := q.frame.GetShareScript(), q.server.scripts
	if m.GetForget() {
		scripts.Forget(q.Principal())
	}
	if text := m.GetText(); len(text) > 0 {
		scripts.Put(q.Principal(), ScriptName(text), text, len(text))
	}
	text, _ := scripts.Get(q.Principal(), m.GetSha1())
	q.chargeResponse(len(text))
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Script{Script: &lockstepv1.Script{Text: text}}})
}
